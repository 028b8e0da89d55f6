import type { Millis, NodeId, Plan, Statement } from '../../../protocol/index.ts'
import { isRefusal, refuse } from '../rules/refusal.ts'
import { activePhase, isForward, isOver } from '../rules/stages.ts'
import { applyToSingleRollout } from '../single-rollout/apply.ts'
import { genesis, type SingleRolloutValue } from '../single-rollout/value.ts'
import { hasBit } from '../state/bits.ts'
import { type LedgerAction, type LedgerValue, type Refusal, UNHEALTHY } from '../state/value.ts'
import { singleNodePlan } from './single-node-plan.ts'

/**
 * A node's local ledger for one app. The node is the only voter and proposer, so a change is committed once it is on
 * the node's disk. The ledger holds one rollout and one permit at a time, so it stays in the single-rollout
 * format.
 */
export interface LocalLedger {
  readonly value: SingleRolloutValue
  /** The signed plan whose digest is `value.plan`. */
  readonly plan: Statement<Plan> | null
  /** How many times the plan was retried because the host lost its network during an attempt, and when it last was. */
  readonly retries?: { readonly count: number; readonly at: Millis } | undefined
}

/** A local ledger's first permit token. Group ledgers' tokens stay lower, so a token shows which ledger granted it. */
const FIRST_LOCAL_TOKEN = 2 ** 40
export const isLocalToken = (token: number): boolean => token >= FIRST_LOCAL_TOKEN
export const isLocalLedger = (value: LedgerValue | null | undefined): boolean => isLocalToken(value?.nextToken ?? 0)

export const localGenesis = (group: string, node: NodeId): LocalLedger => ({
  value: { ...genesis(group, [node]), nextToken: FIRST_LOCAL_TOKEN },
  plan: null,
})

/** Applies an action to the local ledger. Pure: the caller must persist the result before acting on it. */
export function applyLocally(ledger: LocalLedger, action: LedgerAction, node: NodeId): LocalLedger | Refusal {
  const { value, plan } = ledger
  if (action.type === 'start') return begin(ledger, action, node)
  if (action.type === 'release' && action.inconclusive) return releaseWithoutVerdict(ledger, action, node)
  if (action.type === UNHEALTHY && action.inconclusive)
    return action.generation === value.generation && isForward(activePhase(value))
      ? applyLocally(ledger, { type: 'undo', reason: `${CUT_OFF} (${action.reason})`, now: action.now }, node)
      : refuse('phase', `generation ${value.generation} is ${value.phase}`)
  if (action.type === 'resume' && isPostponed(value)) return beginAgain(ledger, action.now, node)
  if (action.type === 'reconfigure' || action.type === 'close-epoch' || action.type === 'readmit')
    return refuse('phase', 'this action does not apply with local coordination, where each host updates on its own')
  // A local ledger covers only this node, so other members that are down must not block a permit.
  const alone = action.type === 'grant' ? { ...action, unavailable: [] } : action
  const result = applyToSingleRollout(value, alone, plan === null ? undefined : singleNodePlan(plan, node).body)
  if (isRefusal(result)) return result
  // Scope the permit to its app. The reducer grants whole-host permits, which would block the other apps.
  const app = action.type === 'grant' ? action.app : undefined
  const permits = app === undefined ? result.permits : result.permits.map(permit => ({ ...permit, app }))
  return { ...ledger, value: { ...result, permits } }
}

const CUT_OFF = 'it became unhealthy while it was cut off from its peers, and will try again'

/**
 * Whether the node rolled back after an update that it could not verify. The node retries once it is online, unless the
 * group has undone the plan.
 */
export const isPostponed = ({ phase, failed }: SingleRolloutValue): boolean =>
  phase === 'rolled-back' && !hasBit(failed, 0)

/**
 * Handles an update whose result says nothing about the image, because the host lost its network. Releases the permit,
 * then undoes the plan, or pauses the plan if it cannot be undone.
 */
function releaseWithoutVerdict(
  ledger: LocalLedger,
  { inconclusive: _, ...release }: Extract<LedgerAction, { type: 'release' }>,
  node: NodeId,
): LocalLedger | Refusal {
  const { generation, permits } = ledger.value
  const freed = applyLocally(ledger, release, node)
  // The outcome `rolledback` counts as a failure and is not retried, but must not add the image to the deny list.
  if (!isRefusal(freed) && release.outcome === 'rolledback')
    return { ...freed, value: { ...freed.value, denied: ledger.value.denied } }
  const isCurrent = permits.some(permit => permit.token === release.token && permit.generation === generation)
  if (isRefusal(freed) || !isCurrent || !isForward(activePhase(freed.value))) return freed
  const { reason, now } = release
  const ended = (['undo', 'pause'] as const).map(type => applyLocally(freed, { type, reason, now }, node))
  return ended.find(result => !isRefusal(result)) ?? freed
}

/**
 * Restarts the current plan. The reducer refuses a generation number that it has already started, so first erase the
 * earlier attempt from the ledger value.
 */
function beginAgain({ value, plan, retries }: LocalLedger, now: Millis, node: NodeId): LocalLedger | Refusal {
  const before = { ...value, plan: null, generation: value.generation - 1, history: value.history.slice(0, -1) }
  const begun = begin({ value: before, plan: null }, { type: 'start', plan: plan!, now }, node)
  return isRefusal(begun) ? begun : { ...begun, retries: { count: (retries?.count ?? 0) + 1, at: now } }
}

/**
 * Starts a plan in the local ledger. Aborts any older plan that is still running, because a node that was offline may
 * be several plans behind.
 */
function begin(
  { value, plan: before }: LocalLedger,
  { plan, now }: Extract<LedgerAction, { type: 'start' }>,
  node: NodeId,
): LocalLedger | Refusal {
  const { generation, layer, previous } = plan.body
  const reason = `generation ${generation} follows`
  const over =
    isOver(value.phase) || value.plan === plan.id || generation <= value.generation
      ? value
      : applyToSingleRollout(
          value,
          { type: 'abort', reason, now },
          before === null ? undefined : singleNodePlan(before, node).body,
        )
  if (isRefusal(over)) return over
  // Take the previous image from the signed plan, because this node may have missed that image's rollout.
  const { [layer]: _, ...others } = over.targets
  const targets = previous === null ? others : { ...others, [layer]: previous }
  const part = singleNodePlan(plan, node)
  const result = applyToSingleRollout({ ...over, targets }, { type: 'start', plan: part, now }, part.body)
  return isRefusal(result) ? result : { value: result, plan }
}
