import { isDeepStrictEqual } from 'node:util'
import {
  type Digest,
  encode,
  isUndeployment,
  LIMITS,
  type Millis,
  type Plan,
  PRE_DEPLOY,
} from '../../../protocol/index.ts'
import { isWrittenOff, withWrittenOff } from '../rules/exclusions.ts'
import { isRefusal, refuse } from '../rules/refusal.ts'
import { refuseIfStale, refuseIfUsed, withOrderUsed } from '../rules/replay.ts'
import { isOver } from '../rules/stages.ts'
import { describeWait } from '../state/reasons.ts'
import { coversHost } from '../state/state.ts'
import {
  type ActionOf,
  type App,
  type AppLedger,
  type AppState,
  type FormatAction,
  type LedgerAction,
  type PlanLookup,
  plansStartedBy,
  type Refusal,
  UNHEALTHY,
} from '../state/value.ts'
import { operatorReason, stateOf, withState } from './app.ts'
import { recordData } from './data.ts'
import { isForHost, permitFor } from './grant.ts'
import { claim, finish, withoutOldRuns } from './jobs.ts'
import { applyLease } from './lease.ts'
import { applyMove, withRequiredFeature } from './moves.ts'
import { abort, pause, promote, resume, undo } from './orders.ts'
import {
  advance,
  endSoak,
  reclaimed,
  recordAlreadyUpdated,
  recordUnhealthy,
  released,
  skip,
  unstalled,
  writtenOff,
} from './progress.ts'
import { encodedBytes } from './size.ts'
import { isSoakStalled } from './soak.ts'
import { moveStep, settleStacks, startStack, undoStep } from './stacks.ts'
import { stalled } from './stall.ts'
import { APPS_BYTES, start } from './start.ts'

// The reducer of the per-app ledger format. It stores reason codes instead of sentences, so messages can be reworded
// without making voters of different versions disagree.

/** The actions that apply to one rollout, identified by its generation. */
type RolloutAction = Exclude<
  FormatAction,
  {
    type:
      | 'start'
      | 'start-stack'
      | 'stack-step'
      | 'grant'
      | 'release'
      | 'write-off'
      | 'reclaim'
      | 'assign'
      | 'record-data'
      | 'move'
      | 'lease'
      | 'claim'
      | 'finish'
  }
>

/**
 * The ledger sizes above which new permits and new plans are refused. The remaining space is reserved for results,
 * orders and changes of voters. The limit for plans is lower, so that a running rollout still gets permits.
 */
const MAX_BYTES_TO_GRANT = LIMITS.ledgerValue - 24 * 1024
const MAX_BYTES_TO_START = MAX_BYTES_TO_GRANT - 8 * 1024
/**
 * The ledger size above which an undeploy is refused. This limit is higher than the one for other plans, because
 * undeploying frees space.
 */
const MAX_BYTES_TO_UNDEPLOY = MAX_BYTES_TO_GRANT - 2 * 1024
/**
 * The room that each further step of a stack deploy needs to finish: for its target, its placement and the run of its
 * pre-deploy command. Without it, a deploy could fill the ledger and then get no more permits.
 */
const STEP_BYTES = 640

export function applyToApps(ledger: AppLedger, action: FormatAction, plans: PlanLookup): AppLedger | Refusal {
  if (plansForApps(ledger, action).some(id => id !== null && plans(id) === undefined))
    return refuse('turn', 'a required rollout plan has not reached this node yet')
  const moved = transition(ledger, action, plans)
  if (isRefusal(moved)) return moved
  const result = withRequiredFeature('now' in action ? settleStacks(moved, action.now) : moved)
  // Job actions do not count as progress, or a frequent job would hide that the group's rollouts have stalled.
  const progressAt = 'now' in action && !('job' in action) ? action.now : ledger.progressAt
  return refuseIfFull(result, action) ?? { ...result, version: ledger.version + 1, progressAt }
}

/** Returns the plans that an action needs. Abort and pause need none, so they work even if the plan is lost. */
export const plansForApps = (ledger: AppLedger, action: LedgerAction): (Digest | null)[] =>
  action.type === 'abort' || action.type === 'pause' ? [] : rolloutsOf(ledger, action).map(({ plan }) => plan)

/** Returns the apps whose rollouts an action may affect. */
function rolloutsOf(ledger: AppLedger, action: LedgerAction): App[] {
  const rollouts = ledger.apps.filter(({ plan }) => plan !== null)
  switch (action.type) {
    case 'start':
    case 'start-stack':
    case 'assign':
    case 'record-data':
    case 'lease':
    case 'readmit':
    case 'reconfigure':
    case 'close-epoch':
      return []
    case 'move':
      return rollouts.filter(({ layer, phase }) => action.apps.includes(layer) && !isOver(phase))
    case 'claim':
    case 'finish':
      return action.job === PRE_DEPLOY ? rollouts.filter(({ layer }) => layer === action.app) : []
    case 'grant':
      return rollouts.filter(({ layer, phase }) => (isForHost(action) ? !isOver(phase) : layer === action.app))
    case 'release': {
      const permit = ledger.permits.find(({ token }) => token === action.token) ?? { app: undefined }
      // Releasing a whole-host permit also counts as progress for other rollouts, which may be waiting for the host.
      return rollouts.filter(({ layer, phase }) => layer === permit.app || (coversHost(permit) && !isOver(phase)))
    }
    case 'reclaim':
      return rollouts.filter(({ phase }) => !isOver(phase))
    case 'write-off':
      return rollouts.filter(({ phase, plan }) => !isOver(phase) || plan === ledger.plan)
    default:
      return rollouts.filter(({ generation }) => generation === generationOf(ledger, action))
  }
}

const generationOf = (ledger: AppLedger, action: RolloutAction | ActionOf<'stack-step'>): number =>
  ('generation' in action ? action.generation : 'meant' in action ? action.meant?.generation : undefined) ??
  ledger.generation

function transition(ledger: AppLedger, action: FormatAction, plans: PlanLookup): AppLedger | Refusal {
  const rollouts = rolloutsOf(ledger, action).map(({ layer, plan }) => ({ layer, plan: plans(plan!)?.body }))
  const moveAll = (from: AppLedger, now: Millis, move: (app: AppState, plan: Plan) => AppState): AppLedger =>
    rollouts.reduce(
      (next, { layer, plan }) => withState(next, move({ ...stateOf(next, layer), progressAt: now }, plan!)),
      from,
    )
  switch (action.type) {
    case 'start':
      return start(ledger, action)
    case 'start-stack':
      return startStack(ledger, action)
    case 'assign':
      return assign(ledger, action)
    case 'record-data':
      return recordData(ledger, action)
    case 'move':
      return applyMove(ledger, action, plans)
    case 'lease':
      return applyLease(ledger, action)
    case 'claim':
    case 'finish':
      return changeJob(ledger, action, rollouts[0]?.plan)
    case 'grant': {
      const permit = permitFor(ledger, action, rollouts[0]?.plan)
      if (isRefusal(permit)) return permit
      const permits = [...ledger.permits.filter(({ token }) => token !== permit.token), permit]
      return moveAll(
        { ...ledger, permits, nextToken: Math.max(ledger.nextToken, permit.token + 1) },
        action.now,
        (app, plan) =>
          advance(permit.kind === 'replace' || permit.kind === 'revert' ? unstalled(app, plan) : app, plan),
      )
    }
    case 'release': {
      const permit = ledger.permits.find(({ node, token }) => node === action.node && token === action.token)
      if (permit === undefined)
        return refuse('stale', `cannot release permit ${action.token}: it is not held by this node`)
      const permits = ledger.permits.filter(held => held !== permit)
      return moveAll({ ...ledger, permits }, action.now, (app, plan) => released(app, plan, permit, action))
    }
    case 'write-off': {
      if (isWrittenOff(ledger, action.node)) return refuse('unchanged', 'this node is already written off')
      const held = ledger.permits.filter(({ node }) => node === action.node)
      const freed = {
        ...ledger,
        ...withWrittenOff(ledger, [action.node]),
        permits: ledger.permits.filter(each => !held.includes(each)),
      }
      return moveAll(freed, action.now, (app, plan) => writtenOff(app, plan, held, action))
    }
    case 'reclaim': {
      const held = ledger.permits.filter(({ node }) => node === action.node)
      if (held.map(({ token }) => token).join() !== action.tokens.join())
        return refuse('stale', "cannot reclaim the node's permits: they changed after the request was made")
      const freed = { ...ledger, permits: ledger.permits.filter(each => !held.includes(each)) }
      return moveAll(freed, action.now, (app, plan) => reclaimed(app, plan, held, action.node))
    }
    default: {
      const [rollout] = rollouts
      if (rollout === undefined)
        return refuse('stale', `generation ${generationOf(ledger, action)} is not the newest rollout of any app`)
      if (action.type === 'stack-step') return moveStep(ledger, action, rollout.plan!)
      const app = stateOf(ledger, rollout.layer)
      const result = refuseIfStale(app, action) ?? refuseIfUsed(app, action) ?? step(app, action, rollout.plan!)
      return isRefusal(result) ? result : withState(ledger, withOrderUsed(result, action))
    }
  }
}

function step(before: AppState, action: RolloutAction, plan: Plan): AppState | Refusal {
  const app = { ...before, progressAt: action.now }
  // These need no permit, but could finish a step of a stack deploy before its turn.
  if (app.waitsFor !== undefined && (action.type === 'already' || action.type === 'skip'))
    return refuse('turn', describeWait(app.waitsFor))
  switch (action.type) {
    case 'already':
      return recordAlreadyUpdated(unstalled(app, plan), plan, action)
    case UNHEALTHY:
      return recordUnhealthy(app, plan, action)
    case 'skip':
      return skip(unstalled(app, plan), plan, action.nodes)
    case 'soaked':
      return endSoak(unstalled(app, plan), plan)
    case 'stall':
      // Recheck that the rollout is still stalled, since a partition may have delayed this proposal.
      return stalled(before, plan, action.now) === undefined && !isSoakStalled(before, plan, action.now)
        ? refuse('unchanged', 'the rollout is not stalled, so it was not paused automatically')
        : pause(app, { code: 'stalled', detail: action.reason })
    case 'pause':
      return pause(app, operatorReason(action.reason))
    case 'resume':
      return resume(app, plan, operatorReason(action.reason))
    case 'promote':
      return promote(app, plan, operatorReason(action.reason))
    case 'abort':
      return abort(app, operatorReason(action.reason))
    case 'undo':
      return undoStep(app, plan) ?? undo(app, plan, operatorReason(action.reason))
    default:
      return action satisfies never
  }
}

function assign(ledger: AppLedger, action: ActionOf<'assign'>): AppLedger | Refusal {
  const { app: layer, placement, from, to, failedOn } = action
  const app = stateOf(ledger, layer)
  const hasOtherFailures = failedOn !== undefined && failedOn.from.join() !== (app.failedOn ?? []).join()
  if (!isDeepStrictEqual(app.placement, placement) || app.assignment?.join() !== from.join() || hasOtherFailures)
    return refuse(
      'stale',
      `cannot reassign the replicas of ${layer}: their placement changed after the request was prepared`,
    )
  const isUnfit = (node: (typeof to)[number]): boolean =>
    isWrittenOff(ledger, node) || ledger.permits.some(permit => permit.node === node && coversHost(permit))
  if (new Set(to).size !== to.length || to.some(node => !from.includes(node) && isUnfit(node)))
    return refuse(
      'conflict',
      'the new replica assignment lists a host twice, or adds a host that is out of service or written off',
    )
  return withState(ledger, { ...app, assignment: to, ...(failedOn && { failedOn: failedOn.to }) })
}

function changeJob(
  ledger: AppLedger,
  action: ActionOf<'claim' | 'finish'>,
  plan: Plan | undefined,
): AppLedger | Refusal {
  const app = stateOf(ledger, action.app)
  const result = action.type === 'claim' ? claim(app, plan, action) : finish(app, plan, action)
  if (isRefusal(result)) return result
  const next = withState(ledger, result)
  return encode(next.apps).byteLength > APPS_BYTES ? { ...next, apps: next.apps.map(withoutOldRuns) } : next
}

function refuseIfFull(after: AppLedger, action: FormatAction): Refusal | undefined {
  const { type } = action
  const plans = plansStartedBy(action)
  const grows =
    ['grant', 'claim', 'record-data'].includes(type) ||
    (type === 'move' && action.step === 'begin') ||
    (type === 'assign' && (action.failedOn?.to.length ?? 0) > 0)
  if (!grows && plans.length === 0) return undefined
  const limit =
    type === 'grant' || (type === 'claim' && action.job === PRE_DEPLOY)
      ? MAX_BYTES_TO_GRANT
      : plans.length > 0 && plans.every(({ body }) => isUndeployment(body.version))
        ? MAX_BYTES_TO_UNDEPLOY
        : MAX_BYTES_TO_START - STEP_BYTES * Math.max(0, plans.length - 1)
  const bytes = encodedBytes(after)
  if (bytes <= limit) return undefined
  return refuse(
    type === 'grant' ? 'budget' : 'conflict',
    `the ledger of group ${after.group} is full (${bytes} of ${limit} bytes, with ${after.apps.length} apps and ${after.permits.length} permits); wait for permits to be released, undeploy an app, or deploy to a new group`,
  )
}
