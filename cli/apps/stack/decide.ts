// Joins the change sets of a stack's services into one. Nothing here reads or writes anything.
import { type AppView, FleetError } from '../../../protocol/index.ts'
import type { ChangeSet, Operation, Output, Refusal } from '../deploy/change-set.ts'
import { decide } from '../deploy/decide.ts'
import { listed } from '../deploy/preflight.ts'
import { digestOf } from '../deploy/release.ts'
import type { Rollout } from '../deploy/roll-out.ts'
import type { StackFacts } from './gather.ts'
import { type Awaited, awaitedAmong, type Step, writesData } from './steps.ts'
import { addressesOf, type Decided, describe } from './summary.ts'

export interface StackChanges {
  readonly type: 'changes'
  readonly warnings: readonly string[]
  /** What a dry run prints, and what a deploy prints before it starts. */
  readonly summary: Output
  readonly heading: Output
  /** Adds the ingress and uploads the releases. */
  readonly before: readonly Operation[]
  readonly steps: readonly Step[]
  /** Apps to undeploy. One whose volume a service takes over goes before the steps, and any other after them. */
  readonly removals: readonly { readonly app: AppView; readonly goesFirst: boolean }[]
  readonly after: readonly Operation[]
  /** Says where the published ports are. */
  readonly addresses: readonly string[]
}

export interface StackOptions {
  readonly removeOrphans?: true | undefined
  /** The secrets that a dry run would store. */
  readonly pendingSecrets: ReadonlySet<string>
}

export function decideStack(facts: StackFacts, options: StackOptions): StackChanges | Refusal {
  const decisions = facts.services.map(each => ({ ...each, decision: decide(each.facts, each.options) }))
  const warnings = [
    ...byService(decisions.flatMap(({ name, decision }) => decision.warnings.map(text => [name, text] as const))),
    ...uncheckedWarning(facts),
    ...(options.removeOrphans ? [] : orphanWarning(facts)),
  ]
  const [error, ...more] = decisions.flatMap(({ name, decision }) =>
    decision.type === 'refusal' ? { code: decision.error.code, text: `${name}: ${decision.error.message}` } : [],
  )
  if (error !== undefined) {
    const detail = more.length === 0 ? {} : { detail: { more: more.map(({ text }) => text) } }
    return { type: 'refusal', warnings, error: new FleetError(error.code, error.text, detail) }
  }
  const decided = decisions.map(({ decision, ...rest }): Decided => {
    const changes = decision as ChangeSet
    return { ...rest, changes, rollout: changes.operations.find(each => each.type === 'roll-out')?.rollout }
  })
  const removals = facts.orphans.map(orphan => ({ app: orphan.app, heir: heirOf(orphan, decided) }))
  const conflict = duplicateDomain(facts) ?? (options.removeOrphans ? undefined : takeoverError(removals))
  if (conflict !== undefined) return { type: 'refusal', warnings, error: conflict }
  const steps = stepsOf(decided)
  const removed = options.removeOrphans ? removals.map(({ app, heir }) => ({ app, goesFirst: heir !== undefined })) : []
  const all = decided.flatMap(({ changes }) => changes.operations)
  const ofType = (type: Operation['type']): Operation[] => all.filter(operation => operation.type === type)
  return {
    type: 'changes',
    warnings,
    ...describe(facts, decided, {
      steps,
      removed: removed.map(({ app }) => app.app),
      addsIngress: ofType('add-ingress').length > 0,
      secrets: [...options.pendingSecrets],
    }),
    before: [...ofType('add-ingress').slice(0, 1), ...ofType('publish')],
    steps,
    removals: removed,
    after: ofType('show-domains'),
    addresses: decided.flatMap(addressesOf),
  }
}

function stepsOf(decided: readonly Decided[]): Step[] {
  const appOf = new Map(decided.map(({ service }) => [service.service, service.file.layer]))
  const awaitedBy = ({ service }: Decided): Awaited =>
    new Map(
      service.dependsOn.flatMap(({ service: other, condition }) =>
        appOf.has(other) ? [[appOf.get(other)!, condition === 'started' ? 'started' : 'healthy'] as const] : [],
      ),
    )
  const graph = new Map(decided.map(each => [each.service.file.layer, awaitedBy(each)]))
  const updated = new Set(decided.flatMap(({ service, rollout }) => (rollout === undefined ? [] : service.service)))
  const rollouts = decided.flatMap(each => {
    const rollout = each.rollout ?? restartOf(each, updated)
    return rollout === undefined ? [] : { rollout, keep: writesData(each.facts.release, each.facts.app) }
  })
  const changing = new Set(rollouts.map(({ rollout }) => rollout.layer))
  return rollouts.map(step => ({
    ...step,
    after: awaitedAmong(graph, changing, step.rollout.layer),
    dependsOn: graph.get(step.rollout.layer),
  }))
}

/** An unchanged service is restarted if it has `restart: true` for a dependency that changes. */
function restartOf({ service, facts, options }: Decided, updated: ReadonlySet<string>): Rollout | undefined {
  const { app, group, release, manifest } = facts
  const isDue = service.dependsOn.some(({ service: other, restart }) => restart && updated.has(other))
  if (!isDue || app === undefined || service.file.run.oneShot !== undefined) return undefined
  const scope = { purpose: 'restart', rosterOnly: true, forceIfDenied: true, appSize: app.hosts.length } as const
  return {
    action: 'restart',
    group,
    layer: release.layer,
    image: digestOf(manifest),
    options: options.rollout,
    ...scope,
  }
}

/** Finds a new service that mounts an orphan's volume. It is probably the same service under a new name. */
const heirOf = ({ sharedVolumes }: StackFacts['orphans'][number], decided: readonly Decided[]): Decided | undefined =>
  decided.find(
    ({ facts }) =>
      facts.app?.target == null && facts.file.run.sharedVolumes?.some(name => sharedVolumes.includes(name)),
  )

function takeoverError(
  orphans: readonly { readonly app: AppView; readonly heir: Decided | undefined }[],
): FleetError | undefined {
  const { app, heir } = orphans.find(each => each.heir !== undefined) ?? {}
  if (heir === undefined) return undefined
  const message = `${heir.name} would use a volume of ${app!.app}, which is no longer in the project but still runs; add --remove-orphans to stop that app first`
  return new FleetError('refused', message)
}

/** The daemon compares a release's domains only with those that are deployed. */
function duplicateDomain({ services }: StackFacts): FleetError | undefined {
  const owners = new Map<string, string>()
  for (const {
    service: { service, file },
  } of services)
    for (const { name, path = '' } of file.run.domains ?? []) {
      const owner = owners.get(name + path)
      if (owner !== undefined)
        return new FleetError(
          'bad-input',
          `${file.placeOf('run', 'domains')}: ${name}${path} is a domain of both ${owner} and ${service}; give it to one of them`,
        )
      owners.set(name + path, service)
    }
  return undefined
}

/** Prints a warning that several services have only once. */
function byService(warnings: readonly (readonly [service: string, text: string])[]): string[] {
  const services = new Map<string, string[]>()
  for (const [service, text] of warnings) services.set(text, [...(services.get(text) ?? []), service])
  return [...services].map(([text, names]) => `${listed(names)}: ${text}`)
}

function uncheckedWarning({ services }: StackFacts): string[] {
  const names = services.flatMap(({ name, service, facts }) =>
    facts.readiness?.healthcheck === 'absent' && service.file.run.oneShot === undefined ? name : [],
  )
  return names.length === 0
    ? []
    : [`without a healthcheck, a service counts as healthy as long as it keeps running: ${listed(names)}`]
}

const orphanWarning = ({ stack, orphans }: StackFacts): string[] =>
  orphans.length === 0
    ? []
    : [
        `stack ${stack} has apps that are not in the project: ${listed(orphans.map(({ app }) => app.app))}; add --remove-orphans to undeploy them`,
      ]
