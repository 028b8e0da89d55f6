import {
  type Digest,
  INSTALLED_SYSTEM,
  isUndeployment,
  type Millis,
  type NodeId,
  type Plan,
  type Selector,
  type Statement,
} from '../../protocol/index.ts'
import { awaitsPreDeploy } from '../ledger/apps/runs.ts'
import { settled } from '../ledger/apps/target.ts'
import { isDenied } from '../ledger/rules/exclusions.ts'
import { activePhase, hasFailed, isForward, isOver } from '../ledger/rules/stages.ts'
import { hasBit } from '../ledger/state/bits.ts'
import { describeReason } from '../ledger/state/reasons.ts'
import { rosterIndex } from '../ledger/state/roster.ts'
import type { AppState, HistoryEntry, Hold, PlanLookup, Target, Terms } from '../ledger/state/value.ts'
import { type HostLabels, isArriving, isPlaced, selectorsOf } from '../placement/index.ts'

/** The inputs for deciding which image one layer of one host should run. */
export interface DesiredInput {
  readonly now: Millis
  readonly app: AppState
  readonly plans: PlanLookup
  readonly node: NodeId
  readonly host: HostLabels
  readonly current: Digest | null
  /** The layer fails its checks. */
  readonly failing: boolean
}

/**
 * Why a host stays on its image:
 * - `on-target`: it runs the right image.
 * - `unselected`: the plan does not select it.
 * - `rollout`: it waits for a rollout to end.
 * - `undecided`: its tags are still being matched.
 * - `held`: it is blocked, usually until an operator acts.
 */
export type StayCause = 'on-target' | 'unselected' | 'rollout' | 'undecided' | 'held'

export type Desired =
  /**
   * Switch to `image`. `plan` authorises the switch, and sets its pace, its maintenance windows and any versions that
   * may not be skipped. The kind is `revert` if the current image's rollout was rolled back.
   */
  | {
      readonly type: 'move'
      readonly kind: 'replace' | 'revert'
      readonly image: Digest
      readonly plan: Statement<Plan>
    }
  | { readonly type: 'stop'; readonly cause: 'unplaced' | 'undeployed' | 'failed'; readonly reason: string }
  | { readonly type: 'stay'; readonly cause: StayCause; readonly reason: string }

const stay = (cause: StayCause, reason: string): Desired => ({ type: 'stay', cause, reason })
const missing = (generation: number): Desired => stay('held', `plan ${generation} has not reached this node yet`)
const REMEDY = 'start a rollout to update this host'

const selects = (host: HostLabels, select: Selector | null): boolean => select !== null && host.matches(select) === true

/**
 * Decides whether a layer should switch images, stop, or stay as it is. Every member derives the answer from the ledger
 * value, even a member that joined late or missed rollouts. A plan's roster only sets the order of updates within a
 * rollout: see target.ts.
 */
export function desiredImage(given: DesiredInput): Desired {
  const input = { ...given, value: settled(given.app) }
  const { value, plans, host, current } = input
  const { layer, target } = value
  if (selectorsOf(value).some(selector => host.matches(selector) === undefined))
    return stay('undecided', "matching the host's tags")
  const plan = isOver(value.phase) ? undefined : plans(value.plan!)
  if (!isOver(value.phase) && plan === undefined) return missing(value.generation)
  const stop = reasonToStop(input, plan?.body)
  if (stop !== undefined) return stop
  if (plan !== undefined) return duringRollout(input, plan)
  if (target === null)
    return toInstalledSystem(input) ?? stay('on-target', `no rollout of layer ${layer} has completed`)
  return current === target.image
    ? stay('on-target', "the host already runs the group's target image")
    : towardsTarget(input, target)
}

function reasonToStop({ app, node, host, current }: DesiredInput, active: Plan | undefined): Desired | undefined {
  if (app.isRemoved) return { type: 'stop', cause: 'undeployed', reason: 'the app was undeployed' }
  // Check the whole history: a host that missed the end of an earlier failed rollout still runs that rollout's image.
  const wasStopped = ({ image, end }: HistoryEntry): boolean =>
    image === current &&
    ['host-failed', 'hosts-lost', 'pre-deploy-failed', 'no-host', 'stack-failed'].includes((end ?? app).reason.code)
  if (app.stopped && (current === null || app.history.some(wasStopped)))
    return {
      type: 'stop',
      cause: 'failed',
      reason: app.reason.code === 'stack-failed' ? describeReason(app.reason) : "the app's first release failed",
    }
  if (isPlaced(app, node, host) || isArriving(app, node) || (active !== undefined && isNeededBy(active, app, node)))
    return undefined
  return { type: 'stop', cause: 'unplaced', reason: 'the app is placed on other hosts' }
}

/**
 * Whether a running rollout needs the app on a host that is listed in the plan but not assigned to the app. If the plan
 * changes the assigned hosts, it does, since the new hosts must start the app first. Otherwise the host's replica has
 * moved away, and the app is needed there only until the host has finished its update.
 */
function isNeededBy(plan: Plan, app: AppState, node: NodeId): boolean {
  const index = rosterIndex(plan, node)
  if (index < 0 || !isForward(activePhase(app))) return false
  if (plan.placement !== undefined || isUndeployment(plan.version)) return true
  return app.phase !== 'paused' && ![app.ok, app.failed, app.writtenOff].some(bits => hasBit(bits, index))
}

/**
 * Decides the image for a host that the running rollout is not updating, such as one that joined late. A healthy host
 * waits for the outcome. A failing host switches at once, since it has nothing to lose and would otherwise count
 * against the rollout's limit on unavailable hosts. But a host whose data moves must keep the earlier release, which the
 * new host starts on that data.
 */
function duringRollout({ now, app, node, host, current, failing }: DesiredInput, plan: Statement<Plan>): Desired {
  const { image, previous, select = null, notAfter, moves = [] } = plan.body
  const isSelected = selects(host, select) && !moves.some(({ from }) => from === node)
  if (activePhase(app) === 'reversing') {
    const goesBack = current === image ? select !== null : isSelected && failing
    if (goesBack && previous !== null && previous !== current)
      return { type: 'move', kind: 'revert', image: previous, plan }
  } else if (isSelected && failing && current !== image && now <= notAfter) {
    if (!hasFailed(app, plan.body) && !awaitsPreDeploy(app, plan.body) && app.waitsFor === undefined)
      return { type: 'move', kind: 'replace', image, plan }
  }
  const follows = isSelected ? '; this node is not listed in its plan, and will update after the rollout finishes' : ''
  return stay('rollout', `generation ${app.generation} is ${app.phase}${follows}`)
}

/**
 * Moves the host back to its original operating system if the host runs the layer's first image and that image was
 * rolled back. No successful plan then says what the layer should run, so the rolled-back plan authorizes the move.
 */
function toInstalledSystem({ app, plans, current }: DesiredInput): Desired | undefined {
  const past = app.history.findLast(({ image }) => image === current)
  const plan = past !== undefined && (past.end ?? app).phase === 'rolled-back' ? plans(past.plan) : undefined
  return plan?.body.previous === INSTALLED_SYSTEM
    ? { type: 'move', kind: 'revert', image: INSTALLED_SYSTEM, plan }
    : undefined
}

/**
 * Decides what a host should do if it does not run the group's target image. The newest of these wins:
 * - a plan that selects the host;
 * - a rollback of the host's current image;
 * - `hold`, which keeps hosts on their current image until an operator decides.
 */
function towardsTarget(input: DesiredInput, { image, scopes, undone, hold }: Target): Desired {
  const { plans, host, current } = input
  // Plans of fleetd 0.1 have no selector. As in 0.1, apply them to a new host that runs its original operating system.
  const scope = scopes.findLast(({ select }) => selects(host, select ?? (current === INSTALLED_SYSTEM ? [] : null)))
  const back = undone.find(each => each.image === current && each.generation > (scope?.generation ?? 0))
  const newest = back ?? scope
  // `hold` keeps hosts on their current image, as after an abort. It also overrides a plan of the same generation,
  // because an aborted undo has the generation of the plan that it was undoing.
  if (hold !== null && hold.generation >= (newest?.generation ?? 0)) {
    const later = scopes.findLast(({ generation }) => generation > hold.generation)
    if (!hold.lifted.some(select => selects(host, select)))
      return later === undefined ? heldBy(hold) : excludedBy(later)
    if (current !== null && hold.irreversible.includes(current))
      return stay(
        'held',
        `the host keeps the image of an aborted rollout, because that image is marked irreversible; ${REMEDY}`,
      )
  }
  if (newest === undefined) return excludedBy(scopes.at(-1))
  const plan = plans(newest.plan)
  if (plan === undefined) return missing(newest.generation)
  return back === undefined ? forwardTo(input, scope!, plan) : { type: 'move', kind: 'revert', image, plan }
}

function heldBy({ cause, generation }: Hold): Desired {
  if (cause === 'plan-unknown') return missing(generation)
  return stay(
    'held',
    cause === 'aborted'
      ? `generation ${generation} was aborted; undo it or ${REMEDY}`
      : `the ledger was recovered, so its target image may be out of date; ${REMEDY}`,
  )
}

function excludedBy(scope: Terms | undefined): Desired {
  if (scope === undefined)
    return stay('held', `the ledger no longer records which hosts should run the target image; ${REMEDY}`)
  return scope.select === null
    ? stay('held', `plan ${scope.generation} applies only to the hosts that it lists; ${REMEDY}`)
    : stay('unselected', `plan ${scope.generation} does not select this node`)
}

function forwardTo(
  { now, app }: DesiredInput,
  { generation, image, force, expires }: Terms,
  plan: Statement<Plan>,
): Desired {
  if ((isDenied(app, image) && !force) || (app.plan === plan.id && hasFailed(app, plan.body)))
    return stay(
      'held',
      `the target image ${plan.body.version} has failed in this group; roll it out with --force, or roll out a different image`,
    )
  if (expires !== null && now > expires)
    return stay('held', `plan ${generation} expired on ${new Date(expires).toISOString()}; ${REMEDY}`)
  return { type: 'move', kind: 'replace', image, plan }
}

/**
 * Whether this host was excluded by the selector of every completed plan for the app's desired image. False if there is
 * no such plan, or if one has no selector.
 */
export const isLeftOut = ({ scopes }: Target, host: HostLabels): boolean =>
  scopes.length > 0 && scopes.every(({ select }) => select !== null && !selects(host, select))

/**
 * Returns the image to look up in the plan's `lineage`, normally the host's current image. An image whose rollout never
 * completed is in no such list, so its predecessor is returned instead.
 */
export function positionOf({ app, plans, current }: DesiredInput, { lineage }: Plan): Digest | null {
  if (lineage.some(({ image }) => image === current)) return current
  const origin = app.history.findLast(past => past.image === current)
  const before = origin && plans(origin.plan)?.body.previous
  return before === INSTALLED_SYSTEM ? current : (before ?? current)
}
