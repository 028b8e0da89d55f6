import type { NodeId, Plan, Statement } from '../../../protocol/index.ts'
import { applyLegacy, genesis } from '../legacy/apply.ts'
import type { LegacyValue } from '../legacy/value.ts'
import { isRefusal, refuse } from '../refusal.ts'
import { isOver } from '../stages.ts'
import type { LedgerAction, Refusal } from '../value.ts'
import { singleNodePlan } from './single-node-plan.ts'

/**
 * A node's local ledger for one app. The node is its only voter and proposer, so its own disk is the quorum. It has one
 * rollout and one permit at a time, so it keeps the format and the reducer of fleetd 0.1.
 */
export interface LocalLedger {
  readonly value: LegacyValue
  /** The whole plan that `value` names. */
  readonly plan: Statement<Plan> | null
}

/** The first token of a local ledger. Group ledgers never get this high, so a token shows which ledger granted it. */
const FIRST_LOCAL_TOKEN = 2 ** 40
export const isLocalToken = (token: number): boolean => token >= FIRST_LOCAL_TOKEN

export const localGenesis = (group: string, node: NodeId): LocalLedger => ({
  value: { ...genesis(group, [node]), nextToken: FIRST_LOCAL_TOKEN },
  plan: null,
})

/** Applies an action to the local ledger. Pure: the caller must persist the result before acting on it. */
export function applyLocally(ledger: LocalLedger, action: LedgerAction, node: NodeId): LocalLedger | Refusal {
  const { value, plan } = ledger
  if (action.type === 'start') return begin(ledger, action, node)
  if (action.type === 'reconfigure' || action.type === 'close-epoch' || action.type === 'readmit')
    return refuse('phase', 'a local ledger has no other hosts')
  // The local ledger ignores which other members are down.
  const alone = action.type === 'grant' ? { ...action, unavailable: [] } : action
  const result = applyLegacy(value, alone, plan === null ? undefined : singleNodePlan(plan, node).body)
  if (isRefusal(result)) return result
  // The reducer of 0.1 grants the whole host, which would keep the other apps waiting.
  const app = action.type === 'grant' ? action.app : undefined
  const permits = app === undefined ? result.permits : result.permits.map(permit => ({ ...permit, app }))
  return { value: { ...result, permits }, plan }
}

/** A newer plan replaces one that is still running, because the node may have missed any number of plans. */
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
      : applyLegacy(
          value,
          { type: 'abort', reason, now },
          before === null ? undefined : singleNodePlan(before, node).body,
        )
  if (isRefusal(over)) return over
  // Trust the signed plan about the previous image: this node may have missed that rollout too.
  const { [layer]: _, ...others } = over.targets
  const targets = previous === null ? others : { ...others, [layer]: previous }
  const part = singleNodePlan(plan, node)
  const result = applyLegacy({ ...over, targets }, { type: 'start', plan: part, now }, part.body)
  return isRefusal(result) ? result : { value: result, plan }
}
