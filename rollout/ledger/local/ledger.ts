import { decode, encode, FleetError, LIMITS, type NodeId, type Plan, type Statement } from '../../../protocol/index.ts'
import { apply, genesis } from '../apply.ts'
import { decodeValue, encodeValue } from '../messages.ts'
import { isRefusal } from '../refusal.ts'
import { isOver } from '../stages.ts'
import type { Action, LedgerValue, Refusal } from '../value.ts'
import { partOf } from './part.ts'

/**
 * A node's own ledger: the register of which it is the only voter and the only proposer, so that its own disk is the majority. The same reducer decides
 * what may happen to it, with one permit at a time.
 */
export interface LocalLedger {
  readonly value: LedgerValue
  /** The whole plan that `value` names. */
  readonly plan: Statement<Plan> | null
}

/** Where the tokens of a node's own ledger begin. No group's ever gets so far, so that a token tells which ledger has granted it. */
const TOKENS = 2 ** 40
export const isLocalToken = (token: number): boolean => token >= TOKENS

export const localGenesis = (group: string, node: NodeId): LocalLedger => ({
  value: { ...genesis(group, [node]), nextToken: TOKENS },
  plan: null,
})

/** What an action makes of a node's own ledger. Pure; whoever calls it has the result on disk before anybody goes by it. */
export function applyLocally(ledger: LocalLedger, action: Action, node: NodeId): LocalLedger | Refusal {
  const { value, plan } = ledger
  if (action.type === 'start') return begin(ledger, action, node)
  // Who else of the group is down is no matter of this ledger.
  const alone = action.type === 'grant' ? { ...action, unavailable: [] } : action
  const result = apply(value, alone, plan === null ? undefined : partOf(plan, node).body)
  return isRefusal(result) ? result : { value: result, plan }
}

/** A newer plan takes the place of one that is still under way: the node may have missed any number of them. */
function begin(
  { value, plan: before }: LocalLedger,
  { plan, now }: Extract<Action, { type: 'start' }>,
  node: NodeId,
): LocalLedger | Refusal {
  const { generation, layer, previous } = plan.body
  const reason = `generation ${generation} follows`
  const over =
    isOver(value.phase) || value.plan === plan.id || generation <= value.generation
      ? value
      : apply(value, { type: 'abort', reason, now }, before === null ? undefined : partOf(before, node).body)
  if (isRefusal(over)) return over
  // What the group ran before is for the operators to say, who signed it: that too may have been missed here.
  const { [layer]: _, ...others } = over.targets
  const targets = previous === null ? others : { ...others, [layer]: previous }
  const part = partOf(plan, node)
  const result = apply({ ...over, targets }, { type: 'start', plan: part, now }, part.body)
  return isRefusal(result) ? result : { value: result, plan }
}

/**
 * Whether a node goes by its own ledger, or by that of its group as it was last heard of: the group's is in force once it has a later generation, unless that one too is left to
 * each node alone. `newest`: the plan that the group's ledger names, where it is known.
 */
export function inForce(own: LedgerValue, group: LedgerValue | undefined, newest: Plan | undefined): 'own' | 'group' {
  if (own.generation === 0) return 'group'
  if (group === undefined || group.generation <= own.generation) return 'own'
  return newest?.coordination === 'local' ? 'own' : 'group'
}

export const encodeLocal = ({ value, plan }: LocalLedger): Uint8Array =>
  encode([encodeValue(value), plan?.bytes ?? null])

/** Throws `corrupt` on anything but what `encodeLocal` made. `open` is given the plan's bytes. */
export function decodeLocal(bytes: Uint8Array, open: (plan: Uint8Array) => Statement<Plan>): LocalLedger {
  try {
    const [value, plan] = decode(bytes, LIMITS.ledgerValue + LIMITS.plan + 1024) as [Uint8Array, Uint8Array | null]
    return { value: decodeValue(value), plan: plan === null ? null : open(plan) }
  } catch (cause) {
    throw new FleetError('corrupt', "this node's own ledger does not decode", { cause })
  }
}
