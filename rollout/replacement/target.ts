import {
  type Digest,
  keepsProgram,
  type Millis,
  type NodeId,
  type Plan,
  type Statement,
  shortNameOf,
} from '../../protocol/index.ts'
import { isPausedByStall } from '../ledger/apps/stall.ts'
import { describePhase, isWrittenOff, settled } from '../ledger/index.ts'
import { WRITTEN_OFF } from '../ledger/rules/readmit.ts'
import { activePhase, cannotRollBack, isBehind, isForward, isOver, rollbackImage } from '../ledger/rules/stages.ts'
import { hasBit } from '../ledger/state/bits.ts'
import { isArriving, isPlaced } from '../placement/index.ts'
import { type Desired, type DesiredInput, desiredImage, isLeftOut, positionOf } from './desired.ts'
import {
  consentGate,
  type Gate,
  gate,
  noPermitFree,
  PRE_DEPLOY_GATE,
  preDeployGate,
  queuePosition,
  stackGate,
  stageGate,
  windowGate,
} from './gates.ts'
import type { Consent, Reinstall } from './types.ts'
import { nextOnUpgradePath } from './upgrade-path.ts'

/** The image that the ledger wants on this layer, and whether the node may request a permit now. */
export interface ReplacementTarget {
  readonly plan: Digest
  readonly generation: number
  readonly image: Digest
  readonly version: string
  /** Whether the image is a barrier on the way to the plan's image. */
  readonly passing: boolean
  readonly kind: 'replace' | 'revert' | 'renew'
  /**
   * Whether the node is catching up or reinstalling on its own, rather than taking its turn in the current rollout.
   * Such a change uses a `renew` permit.
   */
  readonly converges: boolean
  /** The layer fails its checks, so the node skips the permit queue. */
  readonly failing: boolean
  /** The plan replaces each host by launching a new one. */
  readonly surge: boolean
  /** The plan's health timings, in milliseconds. */
  readonly minHealthy: number
  readonly deadline: number
  /** Whether this node could get a permit now, judging by the last known ledger value. */
  readonly open: boolean
  /**
   * Whether the node is waiting only for the pre-deploy command. If so, this node may be the one to run the command.
   */
  readonly awaitsPreDeploy: boolean
  /**
   * Nodes request permits in roster order, to avoid contention. `before` is the number of nodes ahead of this node.
   * `behind` is the number of permits that must still be freed before this node's turn.
   */
  readonly before: number
  readonly behind: number
  /** When a closed maintenance window opens, if that is all the node is waiting for. */
  readonly opens: Millis | null
  /** Why the node is waiting, for display. */
  readonly waitingFor: string
}

export type Move =
  | { readonly type: 'nothing'; readonly reason: string }
  /** The node needs no change to reach `image`, and only reports that to the ledger. */
  | { readonly type: 'already'; readonly image: Digest }
  | { readonly type: 'install'; readonly image: Digest }
  | { readonly type: 'remove'; readonly reason: string }
  | { readonly type: 'replace'; readonly wanted: ReplacementTarget }

export interface TargetInput extends DesiredInput {
  /**
   * The id to look up in the plan's host list. It is this node's own, unless the node was launched to replace a listed
   * host or is updating in place of an absent one.
   */
  readonly rosterId: NodeId
  /** Whether the layer runs app releases and so may be emptied. False for layers declared in fleetd.yaml. */
  readonly removable: boolean
  /**
   * The group's newest plan. A reinstall falls back to this plan's timings if the layer's own plans are no longer
   * known.
   */
  readonly newestPlan?: Statement<Plan> | undefined
  readonly reinstall: Reinstall | null
  readonly consent: Consent | null
  /** Whether something serves even if the layer has no image, as an instance or the packaged fleetd does. */
  readonly runsWithoutImage?: boolean
}

/** The input, plus the plan of the app's current rollout. */
type Situation = TargetInput & { readonly plan: Statement<Plan> | undefined }
type InRollout = TargetInput & { readonly plan: Statement<Plan> }

const nothing = (reason: string): Move => ({ type: 'nothing', reason })

/**
 * Decides what this node should do, given the last known ledger value. In order of priority, it may stop the app, take
 * its step in the app's rollout, catch up with the image that the group should run, or reinstall a tainted slot.
 * `fleetctl rollout explain` prints the reasons.
 */
export function nextMove(input: TargetInput): Move {
  const { node, app } = input
  const plan = app.plan === null ? undefined : input.plans(app.plan)
  const situation = { plan, ...input }
  const desired = desiredImage(input)
  if (desired.type === 'stop' && input.removable) return stop(situation, desired)
  if (isWrittenOff(app, node)) return nothing(WRITTEN_OFF)
  if (app.plan !== null && plan === undefined) return nothing(`plan ${app.generation} has not reached this node yet`)
  if (desired.type === 'stay' && desired.cause === 'undecided') return nothing(desired.reason)
  const step = plan && rosterStep(situation as InRollout)
  if (step !== undefined && step.type !== 'nothing') return step
  const first = firstImage(input, desired)
  if (first !== undefined) return { type: 'install', image: first }
  if (desired.type === 'move' && !isBoundByRoster(situation, desired)) return converge(situation, desired)
  return reinstall(situation) ?? nothing(heldReason(desired) ?? step?.reason ?? idleReason(situation, desired))
}

/**
 * Decides how to stop an app that does not belong on this host. No permit is needed, because the host no longer counts
 * toward the app's capacity.
 */
function stop(
  { now, app, plan, rosterId, current, consent }: Situation,
  { cause, reason }: Extract<Desired, { type: 'stop' }>,
): Move {
  if (current !== null)
    return consent === null || now < consent.until || cause === 'failed'
      ? { type: 'remove', reason }
      : nothing(`${reason}, but the host's group is protected: waiting for an operator's consent (${consent.ask})`)
  const index = plan?.body.roster.indexOf(rosterId) ?? -1
  const isAwaited = index >= 0 && activePhase(app) === 'reversing' && hasBit(app.ok, index)
  return isAwaited ? { type: 'already', image: plan!.body.previous! } : nothing(reason)
}

/** Returns the image for an empty slot. Installing it disrupts nothing, so it waits for no permit or rollout. */
function firstImage({ app, node, host, current, removable }: TargetInput, desired: Desired): Digest | undefined {
  if (current !== null || !(isPlaced(app, node, host) || isArriving(app, node))) return undefined
  if (desired.type === 'move') return desired.image
  const { target, assignment } = app
  // A host that is assigned a replica must install the app's target image, even if the plans that rolled out that image
  // did not select the host.
  return target === null || (removable && assignment === null && isLeftOut(target, host)) ? undefined : target.image
}

const heldReason = (desired: Desired): string | undefined =>
  desired.type === 'stay' && (desired.cause === 'held' || desired.cause === 'unselected') ? desired.reason : undefined

function idleReason({ app, plan }: Situation, desired: Desired): string {
  if (desired.type === 'stop')
    return `${desired.reason}, but the layer is in this host's configuration, so it is not stopped`
  if (app.generation === 0 && app.target === null) return `nothing has been rolled out to layer ${app.layer} yet`
  if (desired.type === 'stay' && (desired.cause === 'rollout' || plan === undefined)) return desired.reason
  return (app.phase !== 'done' && describePhase(app, plan?.body)) || `generation ${app.generation} is ${app.phase}`
}

/**
 * Whether the node must not install the plan's image on its own. That is so if the plan lists this node, and is either
 * still running or has failed on this node.
 */
function isBoundByRoster({ rosterId, app, plan }: Situation, move: Extract<Desired, { type: 'move' }>): boolean {
  const index = plan?.body.roster.indexOf(rosterId) ?? -1
  if (index < 0 || move.plan.id !== plan?.id || move.kind === 'revert') return false
  return hasBit(app.failed, index) || !isOver(app.phase)
}

/** Returns this node's next step in the current rollout, or undefined if it has no step to take. */
function rosterStep(situation: InRollout): Move | undefined {
  const { rosterId, current, app, plan } = situation
  const index = plan.body.roster.indexOf(rosterId)
  if (index < 0) return undefined
  const phase = activePhase(app)
  if (isForward(phase)) return forward(situation, index)
  if (phase === 'reversing') return backward(situation, index)
  if (current !== null && isBehind(app, plan.body, index))
    return phase === 'done' ? forward(situation, index) : backward(situation, index)
  return phase === 'done' && hasBit(app.failed, index) ? failedBefore(situation, index) : undefined
}

/**
 * Explains a failure that the ledger recorded for this node's place in the rollout. The host that failed may have been
 * this node, or another that took its place while it was gone.
 */
function failedBefore({ app, plan: { body } }: InRollout, index: number): Move {
  const generation = `generation ${app.generation}`
  if (hasBit(app.ok, index)) return nothing(`this host was updated in ${generation}, but became unhealthy afterwards`)
  return rollbackImage(body) === null
    ? nothing(`the update failed in ${generation} on this host, or on one that took its place; ${cannotRollBack(body)}`)
    : nothing(`the update failed in ${generation} on this host, or on one that took its place, and was rolled back`)
}

function forward(situation: InRollout, index: number): Move {
  const { now, current, app, plan, reinstall, failing } = situation
  const { body } = plan
  if (hasBit(app.failed, index)) return failedBefore(situation, index)
  if (now > body.notAfter) return nothing(`plan ${body.generation} expired on ${new Date(body.notAfter).toISOString()}`)
  if (hasBit(app.ok, index)) return nothing(`already updated in generation ${body.generation}`)
  // The host first gets the data and the release that ran on it. It can then update, and go back, like any other.
  if (current === null && body.moves?.some(({ to }) => to === situation.node))
    return nothing(
      `waiting for the app's data${situation.consent === null ? '' : "; its present host needs an operator's consent too"}`,
    )
  // A change of placement alone is not about the hosts that stay, so it leaves their open hotfixes alone.
  const staysAsIs = reinstall === null || (!reinstall.due && movesOnly(body))
  const turn = stackGate(app)
  if (current === body.image && staysAsIs) return turn ? nothing(turn.reason) : { type: 'already', image: current }
  const preDeploy = preDeployGate(app, body)
  const blocked =
    turn ??
    stageGate(app, body, index, failing) ??
    windowGate(body, now) ??
    consentGate(situation, plan, preDeploy !== undefined && body.previous !== null) ??
    preDeploy
  return replace(situation, { plan, kind: 'replace', converges: false, ...nextOnUpgradePath(body, current) }, blocked)
}

function backward(situation: InRollout, index: number): Move {
  const { current, app, plan } = situation
  const { previous, generation } = plan.body
  if (!hasBit(app.ok, index))
    return nothing(`generation ${generation} is rolling back; this node has nothing to roll back`)
  if (previous === null) return nothing(`generation ${generation} has no previous image to roll back to`)
  if (current === previous) return { type: 'already', image: current }
  const to = { image: previous, version: shortNameOf(previous) }
  return replace(situation, { plan, kind: 'revert', converges: false, ...to }, undefined)
}

function converge(situation: Situation, { plan, kind, image }: Extract<Desired, { type: 'move' }>): Move {
  const { body } = plan
  const isBack = kind === 'revert'
  const to = isBack ? { image, version: shortNameOf(image) } : nextOnUpgradePath(body, positionOf(situation, body))
  const blocked =
    otherLayerGate(situation) ??
    (isBack || body.purpose === 'rollback' || keepsProgram(body) ? undefined : deployWindowGate(situation, body)) ??
    consentGate(situation, plan)
  return replace(situation, { plan, kind, converges: true, ...to }, blocked)
}

/** Whether the plan changes nothing but the app's placement, as `fleetctl scale` does. */
const movesOnly = ({ purpose, placement, image, previous }: Plan): boolean =>
  purpose === undefined && placement !== undefined && image === previous

/** Whether the plan is a restart, a rollback or a change of placement alone. */
const isOperation = (plan: Plan): boolean => plan.purpose !== undefined || movesOnly(plan)

/**
 * Makes a catch-up or reinstall wait for a maintenance window. A restart, rollback or scale has no windows, so that it
 * runs at once. After it has ended, those of the deploy before it apply again.
 */
function deployWindowGate({ now, app, plans }: Situation, plan: Plan): Gate | undefined {
  const isRunning = app.generation === plan.generation && !isOver(settled(app).phase)
  if (isRunning || !isOperation(plan)) return windowGate(plan, now)
  const deploy = app.history
    .flatMap(past => plans(past.plan)?.body ?? [])
    .findLast(past => past.generation <= plan.generation && (past.windows.length > 0 || !isOperation(past)))
  return windowGate(deploy ?? plan, now)
}

/**
 * In a legacy ledger, makes this layer wait while another layer's rollout is paused or rolling back. If this layer is
 * failing, it does not wait for a rollback.
 */
const otherLayerGate = ({ app: { blockedBy }, failing }: Situation): Gate | undefined =>
  blockedBy === undefined || (blockedBy.phase === 'reversing' && failing)
    ? undefined
    : gate(
        `waiting for generation ${blockedBy.generation}${blockedBy.phase === 'paused' ? ', which is paused' : ' to roll back'}`,
      )

/**
 * Reinstalls the current image if its slot is tainted, once the layer's rollout has ended. If that rollout was aborted,
 * only a taint set by an operator causes a reinstall.
 */
function reinstall(situation: Situation): Move | undefined {
  const { current, app, plans, reinstall } = situation
  if (reinstall?.due !== true || current === null) return undefined
  const { phase } = settled(app)
  if (phase === 'aborted' ? !reinstall.ordered : !isOver(phase)) return undefined
  const last = app.history.at(-1)
  const plan = (last && plans(last.plan)) ?? situation.newestPlan
  if (plan === undefined) return undefined
  const blocked =
    otherLayerGate(situation) ??
    deployWindowGate(situation, plan.body) ??
    (reinstall.ordered ? undefined : consentGate(situation, plan))
  const to = { image: current, version: `${current.slice(0, 12)} (reinstall)` }
  return replace(situation, { plan, kind: 'renew', converges: true, ...to }, blocked)
}

type Change = Pick<ReplacementTarget, 'image' | 'version' | 'kind' | 'converges'> & { readonly plan: Statement<Plan> }

function replace(situation: Situation, change: Change, blocked: Gate | undefined): Move {
  const { app, rosterId, failing } = situation
  const { plan, image, version, kind, converges } = change
  const full = noPermitFree(
    app,
    situation.plan?.body,
    situation,
    converges ? app.budget.hosts : plan.body.maxUnavailable,
  )
  const { before, behind } =
    converges || failing ? { before: 0, behind: 0 } : queuePosition(app, plan.body, rosterId, kind)
  const paused = app.phase === 'paused' && !isPausedByStall(app)
  const passing = kind === 'replace' && image !== plan.body.image
  const waitingFor = paused
    ? ['the rollout is paused', describePhase(app, situation.plan?.body)].filter(Boolean).join(': ')
    : (blocked?.reason ?? full ?? 'asking for a permit')
  return {
    type: 'replace',
    wanted: {
      plan: plan.id,
      image,
      version,
      passing,
      kind,
      converges,
      failing,
      generation: plan.body.generation,
      surge: plan.body.strategy === 'surge',
      minHealthy: plan.body.minHealthy,
      deadline: plan.body.deadline,
      open: blocked === undefined && full === undefined && !paused,
      awaitsPreDeploy: blocked === PRE_DEPLOY_GATE && !passing,
      opens: paused ? null : (blocked?.opens ?? null),
      before,
      behind,
      waitingFor: passing ? `${waitingFor}; ${version} must be installed before ${plan.body.version}` : waitingFor,
    },
  }
}
