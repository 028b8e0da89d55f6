// Decides why a host is unhealthy or not on its target image. protocol/rollouts/host-causes.ts words the result.
import {
  type Blocked,
  capabilitiesOf,
  causeText,
  type Digest,
  type Health,
  type HostCause,
  type HostProgress,
  INSTALLED_SYSTEM,
  isReachable,
  type LastSeen,
  type LayerStatus,
  LIMITS,
  type MemberView,
  type Millis,
  type NodeId,
  orderRemedy,
  outOfService,
  type Remedy,
  runningName,
  runsNothing,
  type ServiceFacts,
  type Standing,
  wordingOf,
} from '../../../protocol/index.ts'
import {
  type AppState,
  isBehind,
  isDenied,
  isOver,
  isWrittenOff,
  type Permit,
  type PlanLookup,
  rosterIndex,
  settled,
} from '../../ledger/index.ts'
import { hasBit } from '../../ledger/state/bits.ts'
import type { HostLabels } from '../../placement/index.ts'
import { type Desired, desiredImage } from '../../replacement/desired.ts'

type Member = Pick<
  MemberView,
  'id' | 'name' | 'status' | 'version' | 'health' | 'reason' | 'drained' | 'layers' | 'features'
>

/** What is known about one layer of one member. */
export interface HostFacts {
  /** How many layers a host may have, if fewer than usual. */
  readonly layerLimit?: number
  readonly now: Millis
  readonly app: AppState
  readonly plans: PlanLookup
  readonly labels: HostLabels
  readonly member: Member
  readonly hasNamesake?: boolean
  /** The layer's reported status. Undefined if a release selects this member but the layer does not exist yet. */
  readonly layer: LayerStatus | undefined
  /** The member's own account, if it was queried and answered. `reason` is about its health. */
  readonly report?:
    | { reason: string; explanation: string; progress: HostProgress; failingService?: string | undefined }
    | undefined
  /** The hosts that use up the disruption budget while this member waits for a permit. */
  readonly blocked?: Blocked | undefined
  /** Set if the member is a device that is offline. */
  readonly lastSeen?: LastSeen | undefined
}

/** The states in which a layer has no update in progress. */
const IDLE: readonly LayerStatus['state'][] = ['running', 'empty', 'failed']

/** Returns the most pressing reason why a host is unhealthy or not on its target image. Undefined if all is well. */
export function hostCauseOf(facts: HostFacts): HostCause | undefined {
  const { app, member, layer, report, lastSeen } = facts
  if (lastSeen !== undefined) return { code: 'offline', status: member.status, lastSeen }
  const absence = outOfService({ ...serviceFactsOf(facts), drainReason: member.drained })
  if (absence !== undefined) return absence
  if (app.hasOwnBudget && !capabilitiesOf(member).readsPerAppLedger)
    return { code: 'too-old-for-ledger', version: member.version }
  const lag = whyOffTarget(facts)
  if (layer === undefined) return lag?.code === 'unselected' ? undefined : whyMissing(facts)
  const health = layerHealthOf(facts)
  if (layer.digest !== null && health !== 'passing') {
    const detail = report?.reason ?? (member.layers.length === 1 ? member.reason : undefined)
    return { code: health === 'failing' ? 'unhealthy' : 'health-unknown', detail }
  }
  const failing: HostCause | undefined =
    report?.failingService === undefined ? undefined : { code: 'service-failing', detail: report.failingService }
  if (isUpdated(layer, app)) return failing
  const runs = runningName(layer)
  if (lag !== undefined && lag.code !== 'unselected') return { ...lag, runs }
  // An app has no target until its first rollout completes.
  if (lag === undefined && settled(app).target === null && !isAsInstalled(layer, app))
    return { code: 'converging', state: layer.state, detail: report?.explanation, runs }
  return layer.settingsChanged === true ? { code: 'settings-changed', layer: layer.layer } : failing
}

/**
 * Says whether a host will reach its target image by itself, whatever its health. Undefined if the host runs the
 * target, or there is no target.
 */
export function standingOf(facts: HostFacts): Standing | undefined {
  const lag = whyOffTarget(facts)
  if (lag === undefined) return undefined
  const cause = (lag.code === 'unselected' ? undefined : outOfService(serviceFactsOf(facts))) ?? lag
  const { state = 'held', remedy } = wordingOf(cause)
  const command = state === 'stuck' ? `fleetctl rollout explain ${facts.member.name}` : remedy?.(cause)?.command
  return { state, reason: causeText(cause), ...(command && { remedy: command }) }
}

function whyOffTarget(facts: HostFacts): HostCause | undefined {
  const { app, layer, report, blocked } = facts
  const target = settled(app).target?.image
  const desired = desiredOf(facts)
  if (desired.type === 'stop' && desired.cause !== 'failed') return { code: 'unselected', detail: desired.reason }
  if (target === undefined || layer?.digest === target) return undefined
  if (isUnselected(facts)) return { code: 'unselected' }
  const detail = report?.explanation
  if (!isOver(app.phase)) return { code: 'rollout', generation: app.generation, phase: app.phase, detail }
  if (layer === undefined) return { code: 'not-installed' }
  const hold = whyHeld(facts, layer, desired, target)
  if (hold !== undefined) return hold
  const { state } = layer
  if (blocked !== undefined && state === 'waiting') return { code: 'blocked', by: blocked.message }
  // Gossip may be stale, so report a member as stuck only if it has answered a direct query.
  const isStuck =
    report !== undefined &&
    (IDLE.includes(state) ||
      report.progress.problem !== null ||
      (state === 'waiting' && report.progress.failure !== null))
  return { code: isStuck ? 'stuck' : 'converging', state, detail }
}

function whyMissing({ app, member, report, layerLimit = LIMITS.layers }: HostFacts): HostCause {
  if (app.stopped) return { code: 'stopped' }
  if (!capabilitiesOf(member).understandsReleases) return { code: 'too-old-for-releases', version: member.version }
  if (member.layers.length >= layerLimit) return { code: 'layer-limit' }
  return { code: report === undefined && !isOver(app.phase) ? 'not-reported' : 'not-installed' }
}

/** Returns why the member stays on its image until an operator acts. Undefined if it will update by itself. */
function whyHeld(facts: HostFacts, layer: LayerStatus, desired: Desired, target: Digest): HostCause | undefined {
  const { app, plans, member } = facts
  // An empty layer gets the group's image without an operator.
  if (runsNothing(layer) || catchesUp(facts)) return undefined
  const remedy = remedyForHeld(app, plans, layer.digest ?? undefined, target)
  if (desired.type === 'stay') return { code: 'held', reason: desired.reason, remedy }
  const index = positionOf(facts)
  if (app.phase === 'done' && index >= 0 && hasBit(app.failed, index))
    return { code: 'update-failed', generation: app.generation, remedy }
  return capabilitiesOf(member).catchesUp ? undefined : { code: 'too-old-to-converge', remedy }
}

/**
 * Returns a layer's health on a host, or `unknown` if the host is unreachable and its report therefore stale. Falls
 * back to the host's overall health, which is all that an older fleetd reports.
 */
export const layerHealthOf = ({ member, layer }: Pick<HostFacts, 'member' | 'layer'>): Health =>
  !isReachable(member) || layer === undefined || runsNothing(layer) ? 'unknown' : (layer.health ?? member.health)

/** Whether the host still runs its originally installed system, which is expected until a rollout has completed. */
export const isAsInstalled = ({ digest, wholeHost, state }: LayerStatus, { target, phase }: AppState): boolean =>
  wholeHost === true && digest === null && state === 'empty' && target === null && isOver(phase)

/** Whether the host already runs the image of the rollout in progress. */
const isUpdated = ({ digest, state }: LayerStatus, { phase, history, target }: AppState): boolean =>
  !isOver(phase) &&
  phase !== 'reversing' &&
  state === 'running' &&
  digest === history.at(-1)?.image &&
  digest !== target?.image

function serviceFactsOf({ app, member: { id, name, status, layers }, hasNamesake }: HostFacts): ServiceFacts {
  return {
    id,
    name,
    status,
    layers,
    hasNamesake,
    permit: permitsOf(app).get(id),
    isWrittenOff: isWrittenOff(app, id),
  }
}

/** Indexes the permits by node, preferring a drain. Cached, because it is needed for every member of the group. */
function permitsOf({ permits }: AppState): ReadonlyMap<NodeId, Permit> {
  const drains = () => permits.filter(({ kind }) => kind === 'drain')
  if (!indexes.has(permits)) indexes.set(permits, new Map([...permits, ...drains()].map(each => [each.node, each])))
  return indexes.get(permits)!
}
const indexes = new WeakMap<readonly Permit[], ReadonlyMap<NodeId, Permit>>()

function desiredOf({ now, app, plans, labels, member, layer }: HostFacts): Desired {
  const current = layer?.digest ?? (layer?.wholeHost ? INSTALLED_SYSTEM : null)
  return desiredImage({ now, app, plans, host: labels, node: member.id, current, failing: false })
}

/** The member's position in the roster of the app's rollout, or -1. */
function positionOf({ app, plans, member }: HostFacts): number {
  const plan = app.plan === null ? undefined : plans(app.plan)
  return plan === undefined ? -1 : rosterIndex(plan.body, member.id)
}

/**
 * Whether the member is left out of both the running rollout, if any, and the plan that set the group's desired image.
 */
function isUnselected(facts: HostFacts): boolean {
  const { app, labels } = facts
  const isRunning = !isOver(app.phase)
  if (isRunning && (positionOf(facts) >= 0 || (app.terms?.select != null && labels.matches(app.terms.select))))
    return false
  const desired = desiredOf(isRunning ? { ...facts, app: { ...app, phase: 'done' } } : facts)
  return desired.type === 'stay' && desired.cause === 'unselected' && !catchesUp(facts)
}

/** Whether the member has yet to apply a finished plan, e.g. because the member was drained during the rollout. */
function catchesUp(facts: HostFacts): boolean {
  const { app, plans } = facts
  const index = positionOf(facts)
  return index >= 0 && isBehind(app, plans(app.plan!)!.body, index)
}

/** Suggests a command that brings the whole group onto one image when some members are stuck on `current`. */
export function remedyForHeld(app: AppState, plans: PlanLookup, current: Digest | undefined, target: Digest): Remedy {
  const { group, layer } = app
  const last = app.history.at(-1)
  const isOnAborted = last !== undefined && (last.end ?? app).phase === 'aborted' && last.image === current
  const isReversible = last !== undefined && plans(last.plan)?.body.reversible === true
  if (isOnAborted && isReversible && last.end === null) return orderRemedy('undo', { group, app: layer })
  // An irreversible image cannot be rolled back, so roll it out to the remaining hosts instead.
  const image = isOnAborted && !isReversible ? last.image : target
  const start = `fleetctl rollout start --group ${group} --layer ${layer} --image`
  if (image !== target && isDenied(app, image))
    return { advice: 'the image has failed and is irreversible; to replace it', command: `${start} FIXED_IMAGE` }
  const force = isDenied(app, image) ? ' --force' : ''
  return { advice: 'to put all hosts on the same image', command: `${start} ${image}${force}` }
}
