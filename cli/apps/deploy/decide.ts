// Decides what a deploy does. Nothing here reads or writes anything, not even the clock.

import { type AppView, FleetError } from '../../../protocol/index.ts'
import { plural, size } from '../../output/text.ts'
import type { RolloutStartOptions } from '../../rollouts/start.ts'
import { fileChangeLines } from '../file/mounted-files.ts'
import { nextTimeLines } from '../jobs/schedules.ts'
import { hostsThatStop, isPlacedAs, placementLine, selectorLabel } from '../operate/placement.ts'
import type { ChangeSet, Operation, Output, Refusal } from './change-set.ts'
import { changesBetween, describeChange, isDerived } from './changes.ts'
import { hasDomains } from './domains.ts'
import { exportRefusal, optionsForExport, preDeployRefusal } from './export.ts'
import { type DeployOptions, type Facts, needsReadiness, type Progress, progressOf, type Readiness } from './facts.ts'
import { INGRESS_APP, OFFICIAL_CADDY } from './ingress.ts'
import { type Host, hostNotes, hostRefusal, listed, rosterOf, takingPart } from './preflight.ts'
import { digestOf, labelOf } from './release.ts'
import { isUnderWay } from './roll-out.ts'
import { supersededBy } from './supersede.ts'
import { versionConflict } from './versions.ts'
import { deviceWarnings, releaseWarnings, uncheckedWarnings } from './warnings.ts'

export function decide(facts: Facts, options: DeployOptions): ChangeSet | Refusal {
  const decision = decideForApp(facts, options)
  return decision.type === 'changes' && hasDomains(facts.file) ? withDomains(decision, facts, options) : decision
}

/** Adds the ingress before the app, so that a group that cannot run one is left as it was. */
function withDomains(changes: ChangeSet, facts: Facts, options: DeployOptions): ChangeSet | Refusal {
  const { group, neighbours, release, hasWaited } = facts
  const { sign, detach } = options.rollout
  const lacksIngress = !hasWaited && neighbours?.some(app => app.isIngress && hasStarted(app)) === false
  const error = lacksIngress ? ingressRefusal(facts, options) : undefined
  if (error !== undefined) return { type: 'refusal', warnings: changes.warnings, error }
  const waits = sign === undefined && detach !== true && changes.operations.at(-1)?.type !== 'follow'
  const operations: Operation[] = [
    ...(lacksIngress ? [{ type: 'add-ingress', group, caddy: options.caddy ?? OFFICIAL_CADDY } as const] : []),
    ...changes.operations,
    ...(waits ? [{ type: 'show-domains', group, app: release.layer } as const] : []),
  ]
  const isUnused = options.caddy !== undefined && !lacksIngress && !hasWaited
  const warnings = isUnused ? ['--caddy is ignored, because it only chooses the Caddy of a new ingress'] : []
  return withWarnings(warnings, { ...changes, operations })
}

/** False if the app's first deploy has failed. */
const hasStarted = ({ target, rollout }: AppView): boolean =>
  target !== null || (isUnderWay(rollout) && rollout.phase !== 'paused')

function ingressRefusal({ group, neighbours, release }: Facts, options: DeployOptions): FleetError | undefined {
  const isTaken = release.layer === INGRESS_APP || neighbours!.some(app => app.app === INGRESS_APP && hasStarted(app))
  if (!isTaken && options.rollout.sign === undefined && options.bundle === undefined) return undefined
  const cause = isTaken
    ? `its app ${INGRESS_APP} has no run.ingress`
    : 'a deploy with --sign or --export cannot add one'
  return new FleetError(
    'refused',
    `run.domains needs an ingress in group ${group}, but ${cause}; first deploy Caddy from a file with "run: { ingress: {} }"`,
  )
}

function decideForApp(facts: Facts, options: DeployOptions): ChangeSet | Refusal {
  const progress = progressOf(facts)
  const conflict =
    progress === 'new' ? (stackConflict(facts, options) ?? versionConflict(facts, facts.namesakes)) : undefined
  if (conflict !== undefined) return { type: 'refusal', warnings: [], error: conflict }
  const general = facts.hasWaited ? [] : releaseWarnings(facts)
  if (progress !== 'new' && !needsReadiness(facts, options))
    return withWarnings(general, withoutRollout(facts, options, progress))

  const { file, group, release, manifest, source } = facts
  const readiness = facts.readiness!
  const { hosts, healthcheck } = readiness
  const warnings = [...general, ...hostNotes(hosts)]
  const error = hostRefusal(hosts) ?? noHostRefusal(facts, hosts) ?? bundleRefusal(facts, options, hosts, progress)
  if (error !== undefined) return { type: 'refusal', warnings, error }

  const { bundle } = options
  const rolloutOptions = bundle === undefined ? options.rollout : optionsForExport(options.rollout, hosts)
  const changes =
    progress === 'new' ? withRollout(facts, rolloutOptions, readiness) : withoutRollout(facts, options, progress)
  const operations: Operation[] = [{ type: 'publish', manifest, source }, ...changes.operations]
  if (bundle !== undefined)
    operations.push({
      type: 'export',
      release: { group, layer: release.layer, manifest, hosts, rolloutOptions },
      file: bundle,
    })
  // A stack deploy names all such apps in one warning.
  const unchecked = options.stack === undefined ? uncheckedWarnings(file, healthcheck) : []
  return withWarnings([...warnings, ...unchecked], { ...changes, operations })
}

const withWarnings = (warnings: readonly string[], changes: ChangeSet): ChangeSet => ({
  ...changes,
  warnings: [...warnings, ...changes.warnings],
})

/** App b-c of stack a and app c of stack a-b have the same name, and would share their data. */
function stackConflict({ file, release, running }: Facts, { stack }: DeployOptions): FleetError | undefined {
  const [before, after] = [running?.release?.run.stack, release.run.stack]
  const exists = `${file.path}: app ${release.layer} already exists`
  // A deploy file names its app, and so may move it into a stack. A Compose project may have the name by chance.
  if (stack !== undefined && before === undefined && running !== undefined)
    return new FleetError(
      'conflict',
      `${exists} outside the stack; choose another project name, or undeploy that app for the service to take its place and its data`,
    )
  if (before === undefined || after === undefined || before === after) return undefined
  return new FleetError('conflict', `${exists} in stack ${before}; choose another name or stack`)
}

function noHostRefusal({ file, placement, group }: Facts, hosts: readonly Host[]): FleetError | undefined {
  if (hosts.length > 0) return undefined
  const message = `${file.path}: ${selectorLabel(placement)} matches no host of group ${group}; see "fleetctl members"`
  return new FleetError('refused', message)
}

function bundleRefusal(
  facts: Facts,
  { bundle, rollout }: DeployOptions,
  hosts: readonly Host[],
  progress: Progress,
): FleetError | undefined {
  if (bundle === undefined) return undefined
  if (progress !== 'new') return exportRefusal(rollout, hosts, true)
  return exportRefusal(rollout, hosts, false) ?? preDeployRefusal(facts, hosts, optionsForExport(rollout, hosts))
}

/** The change set for a release that is already deployed or being rolled out. */
function withoutRollout(facts: Facts, { rollout }: DeployOptions, progress: Exclude<Progress, 'new'>): ChangeSet {
  const { group, manifest, placement } = facts
  const state =
    progress === 'rolling-out'
      ? `is already being rolled out to group ${group}`
      : `already runs in group ${group}; nothing to do`
  const summary = { json: identityOf(facts, false), lines: [`${labelOf(manifest)} ${state}`] }
  const report = { type: 'report', output: summary } as const
  const unchanged: ChangeSet = { type: 'changes', warnings: [], summary, operations: [report] }
  if (progress === 'awaited') return { ...unchanged, operations: [] }
  const app = facts.app!
  if (progress === 'deployed')
    return {
      ...unchanged,
      warnings: app.hosts.flatMap(({ name, problem }) => (problem === null ? [] : `${name}: ${problem}`)),
    }
  if (rollout.detach !== true)
    return {
      ...unchanged,
      operations: [report, { type: 'follow', group, app: app.app, generation: app.rollout!.generation }],
    }
  const kept =
    'the rollout in progress keeps the placement that it started with; to change the placement, deploy again when it ends'
  return isPlacedAs(app, placement) ? unchanged : { ...unchanged, warnings: [kept] }
}

function withRollout(facts: Facts, rolloutOptions: RolloutStartOptions, readiness: Readiness): ChangeSet {
  const { group, release, manifest, placement, assignment, defaultFailover } = facts
  const { hosts } = readiness
  // With `coordination: local`, each device updates independently. Count offline devices too, because they may receive
  // the plan later in an exported bundle file.
  const isLocal = rolloutOptions.coordination === 'local'
  const count = plural((isLocal ? hosts : takingPart(hosts)).length, 'host')
  const doing = rolloutOptions.sign === undefined ? 'deploying' : 'planning to deploy'
  const lines = [
    `${doing} ${labelOf(manifest)} to ${count} of group ${group}`,
    ...placementLines(facts),
    ...nextTimeLines(facts),
  ]
  const rollout = {
    action: facts.file.run.oneShot === undefined ? 'deploy' : 'run',
    group,
    layer: release.layer,
    image: digestOf(manifest),
    hosts: isLocal ? undefined : rosterOf(hosts),
    superseded: facts.rights.signsAlone ? supersededBy(rolloutOptions, hosts, facts) : undefined,
    placement,
    assignment,
    defaultFailover,
    onFailure: 'stop',
    options: makesItsOwnCopy(facts, hosts, rolloutOptions) ? { ...rolloutOptions, copy: false } : rolloutOptions,
  } as const
  return {
    type: 'changes',
    warnings: deviceWarnings(facts, hosts, rolloutOptions),
    summary: differencesOf(facts, readiness),
    operations: [
      { type: 'report', output: { json: identityOf(facts, true), lines } },
      { type: 'roll-out', rollout },
    ],
  }
}

/**
 * Whether the plan can start without waiting for a second host to store the image. True for a first deploy to a single
 * host, unless fleetctl is connected to that host. The target downloads the image at once, and so becomes the second
 * copy. Starting the plan first also lets the target unpack as it downloads.
 */
function makesItsOwnCopy(
  { app, daemon }: Facts,
  [host, ...others]: readonly Host[],
  rolloutOptions: RolloutStartOptions,
): boolean {
  if (app !== undefined || host === undefined || others.length > 0) return false
  if (host.leftOut !== undefined || host.intermittent) return false
  return rolloutOptions.detach !== true && rolloutOptions.window === undefined && host.node !== daemon
}

/** Describes how the release differs from what the group runs. */
function differencesOf(facts: Facts, { hosts, uploadBytes = facts.manifest.size }: Readiness): Output {
  const { group, manifest, running, app, placement, fileChanges = [] } = facts
  const mounted = fileChanges.length === 0 ? {} : { fileChanges }
  const changes = changesBetween(running, manifest).filter(change => !isDerived(change))
  const filesChanged = running?.index !== manifest.index
  const names = hosts.map(({ name }) => name)
  const stopping = placement == null || app === undefined ? [] : hostsThatStop(app, hosts)
  const movingData = hosts.flatMap(({ dataFrom }) => dataFrom ?? [])
  const placed =
    placementLines(facts).length === 0 ? {} : { placement, stopping, ...(movingData.length > 0 && { movingData }) }
  return {
    json: { ...identityOf(facts, true), hosts: names, ...placed, filesChanged, ...mounted, uploadBytes, changes },
    lines: [
      `would deploy ${labelOf(manifest)} to group ${group}${running === undefined ? '' : `, replacing ${labelOf(running)}`}`,
      `hosts: ${listed(names)}`,
      ...placementLines(facts),
      ...(stopping.length === 0 ? [] : [`stops on: ${listed(stopping)}`]),
      ...(movingData.length === 0 ? [] : [`data moves from: ${listed(movingData)}`]),
      `files: ${filesChanged ? `${size(manifest.size)}, of which ${size(uploadBytes)} to upload` : 'unchanged'}`,
      ...fileChangeLines(fileChanges).map(line => `  ${line}`),
      `settings:${changes.length === 0 ? ' unchanged' : ''}`,
      ...changes.map(change => `  ${describeChange(change)}`),
      ...nextTimeLines(facts),
    ],
  }
}

const identityOf = ({ group, release, manifest }: Facts, changed: boolean): object => ({
  app: release.layer,
  group,
  image: { digest: digestOf(manifest), version: labelOf(manifest) },
  changed,
})

const placementLines = ({ app, placement = null, release }: Facts): string[] =>
  placement === null && app?.placement === undefined ? [] : [placementLine(placement, release)]
