import { decode, encode, FleetError, LIMITS, type NodeId, type Plan, type Statement } from '../../../protocol/index.ts'
import { applyLegacy, genesis } from '../legacy/apply.ts'
import type { LegacyValue } from '../legacy/value.ts'
import { decodeValue, encodeValue } from '../messages.ts'
import { isRefusal, refuse } from '../refusal.ts'
import { isOver } from '../stages.ts'
import type { LedgerAction, LedgerValue, Refusal } from '../value.ts'
import { isPerApp } from '../value.ts'
import { singleNodePlan } from './single-node-plan.ts'

/**
 * A node's local ledger. The node is its only voter and proposer, so its own disk is the quorum. It has one rollout
 * and one permit at a time, so it keeps the format and the reducer of fleetd 0.1.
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
  return isRefusal(result) ? result : { value: result, plan }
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

/**
 * Which ledger the node follows. The group's takes over once it has a later generation, unless that one is also local.
 * `newest` is the plan that the group's ledger names, if known.
 */
export function effectiveLedger(
  own: LedgerValue,
  group: LedgerValue | undefined,
  newest: Plan | undefined,
): 'own' | 'group' {
  if (own.generation === 0) return 'group'
  if (group === undefined || group.generation <= own.generation) return 'own'
  return newest?.coordination === 'local' ? 'own' : 'group'
}

export const encodeLocal = ({ value, plan }: LocalLedger): Uint8Array =>
  encode([encodeValue(value), plan?.bytes ?? null])

/** Throws `corrupt` unless the bytes came from `encodeLocal`. `open` decodes the plan. */
export function decodeLocal(bytes: Uint8Array, open: (plan: Uint8Array) => Statement<Plan>): LocalLedger {
  try {
    const [value, plan] = decode(bytes, LIMITS.ledgerValue + LIMITS.plan + 1024) as [Uint8Array, Uint8Array | null]
    const decoded = decodeValue(value)
    if (isPerApp(decoded)) throw new TypeError("it has the format of a group's ledger")
    return { value: decoded, plan: plan === null ? null : open(plan) }
  } catch (cause) {
    throw new FleetError('corrupt', "cannot decode this node's local ledger", { cause })
  }
}
