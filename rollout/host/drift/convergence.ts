import {
  type Blocked,
  capabilitiesOf,
  type Digest,
  diagnoseHost,
  type HostProgress,
  INSTALLED_SYSTEM,
  type LayerStatus,
  type Millis,
  type NodeId,
  orderRemedy,
  type Remedy,
  type Standing,
} from '../../../protocol/index.ts'
import {
  type AppState,
  isBehind,
  isDenied,
  isFenced,
  isOver,
  type Permit,
  type PlanLookup,
  rosterIndex,
  settled,
} from '../../ledger/index.ts'
import { hasBit } from '../../ledger/state/bits.ts'
import type { HostLabels } from '../../placement/index.ts'
import { type Desired, desiredImage } from '../../replacement/desired.ts'

/** The inputs for deciding whether one layer of one member is converging on its target image. */
export interface ConvergenceInput {
  readonly now: Millis
  readonly value: AppState
  readonly plans: PlanLookup
  readonly host: HostLabels
  readonly member: {
    readonly id: NodeId
    readonly name: string
    readonly status: string
    readonly features: readonly string[]
  }
  /** The layer's reported status. Undefined if a release selects this member but the layer does not exist yet. */
  readonly status: Pick<LayerStatus, 'digest' | 'state' | 'wholeHost'> | undefined
  /** The member's own explanation and progress, if it was queried and answered. */
  readonly report?: { readonly explanation: string; readonly progress: HostProgress } | undefined
  /** The hosts that use up the disruption budget while this member waits for a permit. */
  readonly blocked?: Blocked | undefined
}

/** The states in which a layer has no update in progress. */
const IDLE: readonly LayerStatus['state'][] = ['running', 'empty', 'failed']

/**
 * Explains why a member does not run its layer's target image, and suggests a remedy. Returns undefined if the member
 * runs the target, or there is no target.
 */
export function convergenceOf(input: ConvergenceInput): Standing | undefined {
  const { value, member, status } = input
  const target = settled(value).target?.image
  const desired = desiredOf(input)
  if (desired.type === 'stop' && desired.cause !== 'failed') return { state: 'unselected', reason: desired.reason }
  if (target === undefined || status?.digest === target) return undefined
  if (isUnselected(input))
    return {
      state: 'unselected',
      reason: 'the target image was rolled out only to hosts that match a selector, and this host does not match',
    }
  const isWrittenOff = isFenced(value, member.id)
  if (member.status !== 'alive' && member.status !== 'suspect')
    return isWrittenOff
      ? { state: 'held', reason: 'the host was written off (declared lost)' }
      : { state: 'down', reason: `it is ${member.status}` }
  const permit = drainsOf(value).get(member.id)
  if (isWrittenOff || permit !== undefined) {
    const { problem, command } = diagnoseHost({ ...member, permit, isWrittenOff }, [])
    return { state: 'held', reason: `it ${problem}`, remedy: command }
  }
  if (!isOver(value.phase))
    return { state: 'rollout', reason: input.report?.explanation || `generation ${value.generation} is ${value.phase}` }
  if (status === undefined) return { state: 'converging', reason: 'the host has not set up this app or layer yet' }
  return whyHeld(input, target) ?? progressOf(input, status)
}

/** Indexes the drain permits by node. The index is cached, because it is needed once for every member of the group. */
function drainsOf({ permits }: AppState): ReadonlyMap<NodeId, Permit> {
  const known =
    drains.get(permits) ?? new Map(permits.filter(({ kind }) => kind === 'drain').map(each => [each.node, each]))
  drains.set(permits, known)
  return known
}
const drains = new WeakMap<readonly Permit[], ReadonlyMap<NodeId, Permit>>()

const desiredOf = ({ now, value, plans, host, member, status }: ConvergenceInput): Desired =>
  desiredImage({
    now,
    value,
    plans,
    host,
    node: member.id,
    current: status?.digest ?? (status?.wholeHost ? INSTALLED_SYSTEM : null),
    failing: false,
  })

/** The member's position in the roster of the app's rollout, or -1. */
function positionOf({ value, plans, member }: ConvergenceInput): number {
  const plan = value.plan === null ? undefined : plans(value.plan)
  return plan === undefined ? -1 : rosterIndex(plan.body, member.id)
}

/**
 * Whether the member is left out of both the running rollout, if any, and the plan that set the group's desired image.
 */
function isUnselected(input: ConvergenceInput): boolean {
  const { value, host } = input
  const isRunning = !isOver(value.phase)
  if (isRunning && (positionOf(input) >= 0 || (value.terms?.select != null && host.matches(value.terms.select))))
    return false
  const desired = desiredOf(isRunning ? { ...input, value: { ...value, phase: 'done' } } : input)
  return desired.type === 'stay' && desired.cause === 'unselected' && !catchesUp(input)
}

/** Whether the member has yet to apply a finished plan, e.g. because the member was drained during the rollout. */
function catchesUp(input: ConvergenceInput): boolean {
  const { value, plans } = input
  const index = positionOf(input)
  return index >= 0 && isBehind(value, plans(value.plan!)!.body, index)
}

/**
 * Explains why the member will stay on its image until an operator acts. Returns undefined if the member will update by
 * itself.
 */
function whyHeld(input: ConvergenceInput, target: Digest): Standing | undefined {
  const { value, plans, member, status } = input
  // A layer with nothing installed gets the group's image without an operator, unless it is the operating system's
  // layer.
  if ((status?.digest === null && status.wholeHost !== true) || catchesUp(input)) return undefined
  const { command } = remedyForHeld(value, plans, status?.digest ?? undefined, target)
  const held = (reason: string): Standing => ({ state: 'held', reason, remedy: command })
  const desired = desiredOf(input)
  if (desired.type === 'stay') return held(desired.reason)
  const index = positionOf(input)
  if (value.phase === 'done' && index >= 0 && hasBit(value.failed, index))
    return held(
      `the host's update failed in generation ${value.generation}; repair the host and roll out the target image again`,
    )
  return capabilitiesOf(member).catchesUp
    ? undefined
    : held(
        "the host's fleetd is too old to catch up automatically; upgrade fleetd, or start a rollout to update the host",
      )
}

function progressOf(input: ConvergenceInput, { state }: Pick<LayerStatus, 'state'>): Standing {
  const { member, report, blocked } = input
  const remedy = `fleetctl rollout explain ${member.name}`
  if (blocked !== undefined && state === 'waiting')
    return { state: 'stuck', reason: `the host is waiting for a permit: ${blocked.message}`, remedy }
  const reason = report?.explanation || `the host's layer is ${state}`
  // Gossip may be stale, so report a member as stuck only if it has answered a direct query.
  const isStuck =
    report !== undefined &&
    (IDLE.includes(state) ||
      report.progress.problem !== null ||
      (state === 'waiting' && report.progress.failure !== null))
  return isStuck ? { state: 'stuck', reason, remedy } : { state: 'converging', reason }
}

/** Suggests a command that brings the whole group onto one image when some members are stuck on `current`. */
export function remedyForHeld(value: AppState, plans: PlanLookup, current: Digest | undefined, target: Digest): Remedy {
  const { group, layer } = value
  const last = value.history.at(-1)
  const isOnAborted = last !== undefined && (last.end ?? value).phase === 'aborted' && last.image === current
  const isReversible = last !== undefined && plans(last.plan)?.body.reversible === true
  if (isOnAborted && isReversible && last.end === null) return orderRemedy('undo', { group, app: layer })
  // An irreversible image cannot be rolled back, so roll it out to the remaining hosts instead.
  const image = isOnAborted && !isReversible ? last.image : target
  const start = `fleetctl rollout start --group ${group} --layer ${layer} --image`
  if (image !== target && isDenied(value, image))
    return { advice: 'the image has failed and is irreversible; to replace it', command: `${start} FIXED_IMAGE` }
  const force = isDenied(value, image) ? ' --force' : ''
  return { advice: 'to put all hosts on the same image', command: `${start} ${image}${force}` }
}
