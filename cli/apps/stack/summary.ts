// Describes the changes of a stack deploy, for people and as JSON.

import type { ChangeSet, Output } from '../deploy/change-set.ts'
import { listed } from '../deploy/preflight.ts'
import { digestOf } from '../deploy/release.ts'
import type { Rollout } from '../deploy/roll-out.ts'
import { nextTimeLines } from '../jobs/schedules.ts'
import { serviceOf } from './find.ts'
import type { ServiceFacts, StackFacts } from './gather.ts'
import type { Step } from './steps.ts'

/** A service, with what a deploy of it alone would do. */
export interface Decided extends ServiceFacts {
  readonly changes: ChangeSet
  readonly rollout: Rollout | undefined
}

interface Totals {
  readonly steps: readonly Step[]
  readonly removed: readonly string[]
  readonly addsIngress: boolean
  /** The secrets that a dry run would store. */
  readonly secrets: readonly string[]
}

type ServiceAction = 'add' | 'replace' | 'restart' | 'none'

export function addressesOf({ name, facts: { file, readiness } }: Decided): string[] {
  const hosts = readiness?.hosts.map(host => host.name)
  return hosts === undefined || file.run.ports.length === 0
    ? []
    : [`${name} publishes ${file.run.ports.join(', ')} on ${listed(hosts)}`]
}

/** Returns what a dry run prints (`summary`), and what a deploy prints before it starts (`heading`). */
export function describe(
  { stack, group }: StackFacts,
  decided: readonly Decided[],
  { steps, removed, addsIngress, secrets }: Totals,
): { readonly summary: Output; readonly heading: Output } {
  const names = (apps: readonly string[]): string => listed(apps.map(app => serviceOf(stack, app)))
  const stepOf = ({ facts }: Decided): Step | undefined =>
    steps.find(({ rollout }) => rollout.layer === facts.release.layer)
  const services = decided.map(each => describeService(stack, each, stepOf(each)))
  const unchanged = decided.flatMap(each => (stepOf(each) === undefined ? each.facts.release.layer : []))
  const changed = steps.length + removed.length > 0
  const json = { stack, group, changed, services: services.map(each => each.json), removed, secrets }
  if (!changed) {
    const output = { json, lines: [`stack ${stack} already runs in group ${group}; nothing to do`] }
    return { summary: output, heading: output }
  }
  const rest = [
    ...(removed.length === 0 ? [] : [`to remove: ${names(removed)}`]),
    ...(unchanged.length === 0 ? [] : [`unchanged: ${names(unchanged)}`]),
  ]
  const lines = [
    `would deploy stack ${stack} to group ${group}`,
    ...(secrets.length === 0 ? [] : [`secrets to store: ${listed(secrets)}`]),
    ...(addsIngress ? ['would add an ingress for the domains'] : []),
    ...services.flatMap(each => each.lines),
    ...rest,
  ]
  const jobs = decided.flatMap(({ name, facts }) => nextTimeLines(facts).map(line => `${name}: ${line}`))
  const changing = steps.length === 0 ? '' : `: ${names(steps.map(({ rollout }) => rollout.layer))}`
  return {
    summary: { json, lines },
    heading: { json, lines: [`deploying stack ${stack} to group ${group}${changing}`, ...rest, ...jobs] },
  }
}

function actionOf({ facts }: Decided, step: Step | undefined): ServiceAction {
  if (step === undefined) return 'none'
  if (step.rollout.action === 'restart') return 'restart'
  return facts.running === undefined ? 'add' : 'replace'
}

function describeService(stack: string, decided: Decided, step: Step | undefined): Output {
  const { name, service, facts, changes } = decided
  const { file, running, manifest } = facts
  const action = actionOf(decided, step)
  const isNewRelease = step !== undefined && (running === undefined || digestOf(running) !== digestOf(manifest))
  const runsMigration = isNewRelease && (file.run.oneShot ?? file.preDeploy) !== undefined
  const after = [...(step?.after.keys() ?? [])]
  const keepsOnFailure = step?.keep === true
  const json = { ...changes.summary.json, service: service.service, action, after, runsMigration, keepsOnFailure }
  if (action === 'none') return { json, lines: [] }
  const runs = file.run.oneShot === undefined ? 'its preDeploy command will run' : 'will run once, to completion'
  const details = [
    ...(action === 'restart' ? [] : changes.summary.lines.slice(1)),
    ...(after.length === 0 ? [] : [`after: ${listed(after.map(other => serviceOf(stack, other)))}`]),
    ...(runsMigration ? [runs] : []),
    ...(isNewRelease && !runsMigration && file.run.restart === 'auto'
      ? ['will run, and not start again if it exits with 0']
      : []),
    ...(isNewRelease && keepsOnFailure ? ['has data, so it keeps this release if another service fails'] : []),
  ]
  return { json, lines: [`${name}: ${action}`, ...details.map(line => `  ${line}`)] }
}
