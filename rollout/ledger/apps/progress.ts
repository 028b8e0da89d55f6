import { isUndeployment, LIMITS, type Millis, millis, type NodeId, type Plan } from '../../../protocol/index.ts'
import { skippable } from '../rules/departures.ts'
import { deny, isWrittenOff } from '../rules/exclusions.ts'
import { refuse } from '../rules/refusal.ts'
import {
  activePhase,
  countSettled,
  hasFailed,
  isBehind,
  isForward,
  isLastStage,
  isReversed,
  phaseOf,
  rollbackImage,
  soakAfterStage,
} from '../rules/stages.ts'
import { clearBit, hasBit, setBit } from '../state/bits.ts'
import { rosterIndex } from '../state/roster.ts'
import { rosterIdOf } from '../state/roster-id.ts'
import {
  type ActionOf,
  type AppState,
  isHostPermit,
  type Permit,
  type Reason,
  type Refusal,
  type UNHEALTHY,
} from '../state/value.ts'
import { fingerprintOf, operatorReason } from './app.ts'
import { stopsOrStarts } from './history.ts'
import { awaitsPreDeploy, isPreDeploying } from './runs.ts'
import { isPausedByStall } from './stall.ts'
import { completed, held, rolledBack } from './target.ts'

// Advances a rollout as hosts report results. In this file, `progressAt` is the time of the action being applied.

/** The maximum stored length of a host's failure reason, in characters. */
export const MAX_DETAIL = 512

/** Moves the rollout to its next phase if the current phase is complete. */
export function advance(app: AppState, plan: Plan): AppState {
  if (app.phase === 'reversing')
    return isReversed(app, plan) ? { ...app, phase: 'rolled-back', target: rolledBack(app.before, app.terms!) } : app
  const wait = app.phase === 'canary' || app.phase === 'rolling' ? soakAfterStage(app, plan) : undefined
  if (wait === undefined || isPreDeploying(app)) return app
  if (wait === 0) return nextStage(app, plan)
  return { ...app, phase: 'soaking', soakUntil: millis(app.progressAt + wait), reason: { code: 'soaking', detail: '' } }
}

/** Moves to the next stage, or to `done` after the last one. */
export function nextStage(app: AppState, plan: Plan): AppState {
  const going = { ...app, soakUntil: 0 as Millis, resumeTo: null, reason: operatorReason(plan.reason) }
  if (!isLastStage(app, plan))
    return advance({ ...going, wave: app.wave + 1, phase: phaseOf(plan, app.wave + 1) }, plan)
  // Fail the rollout if no host succeeded. Marking the rollout done would stop the app on its old hosts, or let hosts
  // update later without preDeploy having run, or let a stack deploy go on without the app or out of order. A host
  // that was to take over data may also have been skipped.
  const isNeededByStack = app.step === 'waiting' || (app.step !== undefined && !isUndeployment(plan.version))
  const needsHost =
    (plan.placement !== undefined && plan.previous !== null) || awaitsPreDeploy(app, plan) || isNeededByStack
  const leavesData = plan.moves?.some(({ from }) => app.assignment?.includes(from) !== false) === true
  if (leavesData || (needsHost && countSettled(app).ok === 0)) {
    return giveUpWithoutPause({ ...going, phase: 'rolling' }, plan, { code: 'no-host', detail: '' })
  }
  const { placement, assignment } = app
  const undeployedFrom = isUndeployment(plan.version) ? (app.undeployedFrom ?? { placement, assignment }) : null
  return {
    ...going,
    ...placementAfter(app, plan),
    undeployedFrom,
    incoming: [],
    phase: 'done',
    target: completed(app.target, app.terms!),
  }
}

/**
 * Returns the app's placement after the plan. The placement changes only when the plan is done, so that new hosts serve
 * before old ones stop.
 */
export function placementAfter(app: AppState, plan: Plan): Pick<AppState, 'placement' | 'assignment'> {
  if (isUndeployment(plan.version)) return { placement: null, assignment: null }
  if (plan.placement === undefined)
    return app.undeployedFrom ?? { placement: app.placement, assignment: app.assignment }
  return { placement: plan.placement, assignment: plan.assignment ?? null }
}

/** Marks the plan's nodes that were written off. They can get no permit, so the rollout must not wait for them. */
export const withoutWrittenOff = (app: AppState, { roster }: Plan): AppState => ({
  ...app,
  writtenOff: roster.reduce(
    (bits, node, index) => (isWrittenOff(app, node) ? setBit(bits, index) : bits),
    app.writtenOff,
  ),
})

/** Starts rolling back a failed rollout. With no image to roll back to, stops the app or pauses the rollout instead. */
export function giveUp(app: AppState, plan: Plan, reason: Reason): AppState {
  const phase = activePhase(app)
  if (!isForward(phase)) return app
  const ended = { ...app, resumeTo: null, reason }
  if (rollbackImage(plan) !== null) return advance({ ...ended, phase: 'reversing' }, plan)
  if (plan.previous === null && plan.onFailure === 'stop') return { ...ended, phase: 'aborted', stopped: true }
  return { ...ended, phase: 'paused', resumeTo: phase }
}

/** Like `giveUp`, but aborts instead of pausing. Used for a rollout that could never resume. */
export function giveUpWithoutPause(app: AppState, plan: Plan, reason: Reason): AppState {
  const ended = giveUp(app, plan, reason)
  return ended.phase === 'paused'
    ? { ...ended, phase: 'aborted', resumeTo: null, target: held(app.target, 'aborted', app.terms!) }
    : ended
}

/**
 * Records a failed host, and gives up the rollout at the failure limit. If the host had lost its network
 * (`inconclusive`), the image is not added to the deny list (invariant I12).
 */
function fail(
  app: AppState,
  plan: Plan,
  host: Pick<Permit, 'node' | 'seat'>,
  { reason, inconclusive }: Pick<ActionOf<'release'>, 'reason' | 'inconclusive'>,
): AppState {
  const failed = { ...app, failed: setBit(app.failed, plan.roster.indexOf(rosterIdOf(host))) }
  if (!isForward(activePhase(failed)) || !hasFailed(failed, plan)) return advance(failed, plan)
  // Keep the image off the deny list if the plan only moves the app to other hosts: the same image still serves on the
  // old hosts. Nor is the release to blame if it fails to start again.
  const isProven = (plan.image === plan.previous && plan.placement !== undefined) || stopsOrStarts(app, plan)
  const denied =
    isProven || inconclusive || isWrittenOff(app, host.node) ? failed : { ...failed, ...deny(failed, plan.image) }
  return giveUp(denied, plan, {
    code: 'host-failed',
    node: host.node,
    detail: [...reason].slice(0, MAX_DETAIL).join(''),
  })
}

export const unstalled = (app: AppState, plan: Plan): AppState =>
  isPausedByStall(app)
    ? { ...app, phase: activePhase(app), resumeTo: null, reason: operatorReason(plan.reason), hasStalled: true }
    : app

const isStepOf = (app: AppState, { kind, generation }: Permit): boolean =>
  (kind === 'replace' || kind === 'revert') && generation === app.generation

/**
 * Records the outcome that a host reported when releasing its permit, but only if the permit belongs to the app's
 * current rollout.
 */
export function released(before: AppState, plan: Plan, permit: Permit, action: ActionOf<'release'>): AppState {
  const { outcome } = action
  if (!isStepOf(before, permit)) return advance(before, plan)
  const app = unstalled(before, plan)
  if (outcome === 'skipped') return advance(app, plan)
  const isForwardStep = permit.kind === 'replace'
  if (outcome === 'rolledback') return isForwardStep ? fail(app, plan, permit, action) : advance(app, plan)
  return advance(
    { ...app, ok: (isForwardStep ? setBit : clearBit)(app.ok, plan.roster.indexOf(rosterIdOf(permit))) },
    plan,
  )
}

/**
 * Updates a rollout after a node is written off. `permits` are those that the node held. A canary lost during its
 * update counts as failed.
 */
export function writtenOff(
  app: AppState,
  plan: Plan,
  permits: readonly Permit[],
  { node, reason }: ActionOf<'write-off'>,
): AppState {
  const step = permits.find(permit => isStepOf(app, permit))
  const index = plan.roster.indexOf(step === undefined ? node : rosterIdOf(step))
  if (index < 0) return advance(app, plan)
  const without = withoutWrittenOff({ ...unstalled(app, plan), writtenOff: setBit(app.writtenOff, index) }, plan)
  return step?.kind === 'replace' && index < plan.canary
    ? fail(without, plan, step, { reason, inconclusive: true })
    : advance(without, plan)
}

/**
 * Updates a rollout after reclaiming `permits` from a dead node. The image may have killed the node, so the rollout
 * gives up once more than K (`maxUnavailable`) hosts have died. Since at most K hosts update at once, a bad image kills
 * at most 2 * K hosts. It also gives up if no updated host is left to complete a soak.
 */
export function reclaimed(app: AppState, plan: Plan, permits: readonly Permit[], node: NodeId): AppState {
  const index = plan.roster.indexOf(node)
  const hadImage =
    permits.some(permit => isStepOf(app, permit) && permit.kind === 'replace') || (index >= 0 && hasBit(app.ok, index))
  const earlier = app.lost ?? []
  const counts = hadImage && !app.local && isForward(activePhase(app)) && !earlier.includes(fingerprintOf(node))
  if (!counts) return advance(unstalled(app, plan), plan)
  const lost = [...earlier, fingerprintOf(node)].slice(-LIMITS.roster)
  const survives = (host: NodeId, at: number): boolean => hasBit(app.ok, at) && !lost.includes(fingerprintOf(host))
  const isSoakLost = activePhase(app) === 'soaking' && !plan.roster.some(survives)
  return lost.length > plan.maxUnavailable || isSoakLost
    ? giveUp({ ...app, lost }, plan, { code: 'hosts-lost', detail: '' })
    : advance(unstalled({ ...app, lost }, plan), plan)
}

const RECORDED = refuse('unchanged', 'the ledger has already recorded this result')
export const notInRoster = ({ generation }: Plan): Refusal =>
  refuse('not-in-roster', `plan ${generation} does not name this node in its host list`)
export const wrongPhase = ({ generation, phase }: AppState): Refusal =>
  refuse('phase', `generation ${generation} is ${phase}`)

export function recordUnhealthy(app: AppState, plan: Plan, action: ActionOf<typeof UNHEALTHY>): AppState | Refusal {
  if (!isForward(activePhase(app))) return wrongPhase(app)
  const index = plan.roster.indexOf(rosterIdOf(action))
  if (index < 0) return notInRoster(plan)
  // With `coordination: local`, a node may report a failure without having reported a successful update first.
  if (!app.local && !hasBit(app.ok, index))
    return refuse('turn', 'the unhealthy node does not count as a rollout failure: this rollout has not updated it')
  if (hasBit(app.failed, index)) return RECORDED
  if (app.permits.some(permit => permit.node === action.node && isHostPermit(permit)))
    return refuse('turn', 'the unhealthy node does not count as a rollout failure: it is drained or rebooting')
  return fail(app, plan, action, action)
}

export function recordAlreadyUpdated(app: AppState, plan: Plan, action: ActionOf<'already'>): AppState | Refusal {
  const index = plan.roster.indexOf(rosterIdOf(action))
  if (index < 0) return notInRoster(plan)
  if (app.permits.some(permit => permit.node === action.node || rosterIdOf(permit) === rosterIdOf(action)))
    return refuse(
      'unchanged',
      'cannot mark this host as updated: it or its replacement still holds a permit; the result will be recorded when the permit is released',
    )
  const phase = activePhase(app)
  const isBack = phase === 'reversing' || phase === 'rolled-back'
  if (action.image !== (isBack ? plan.previous : plan.image))
    return refuse(
      'stale',
      `cannot record this host's result: the image that it reported is not the target of generation ${app.generation}`,
    )
  const isOpen = isForward(phase) || phase === 'reversing' || isBehind(app, plan, index)
  if (!isOpen || hasBit(app.ok, index) !== isBack) return RECORDED
  return advance({ ...app, ok: (isBack ? clearBit : setBit)(app.ok, index) }, plan)
}

export function skip(app: AppState, plan: Plan, nodes: readonly NodeId[]): AppState | Refusal {
  const named = new Set(nodes)
  const indexes = skippable(app, plan).flatMap(node => (named.has(node) ? rosterIndex(plan, node) : []))
  if (indexes.length === 0)
    return refuse('unchanged', 'no hosts were skipped: the rollout is not waiting for them, or cannot skip them yet')
  return advance({ ...app, writtenOff: indexes.reduce((bits, index) => setBit(bits, index), app.writtenOff) }, plan)
}

export function endSoak(app: AppState, plan: Plan): AppState | Refusal {
  if (app.phase !== 'soaking') return wrongPhase(app)
  return app.progressAt < app.soakUntil
    ? refuse('turn', `the rollout is soaking until ${new Date(app.soakUntil).toISOString()}`)
    : nextStage(app, plan)
}
