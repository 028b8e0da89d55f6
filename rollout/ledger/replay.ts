import type { Millis } from '../../protocol/index.ts'
import { refuse } from './refusal.ts'
import type { LedgerAction, LedgerValue, Refusal } from './value.ts'

// The daemon that an operator uses keeps the signed order. It must not be able to pause, resume or promote with it again.

/** How many orders of one generation are told apart. Any that was signed before all of those counts as used. */
export const MAX_ORDERS = 64

/** A write-off needs no record, since it changes nothing the second time. */
const signedAtOf = (action: LedgerAction): Millis | undefined =>
  action.type !== 'write-off' && 'signedAt' in action ? action.signedAt : undefined

export function refuseIfUsed({ orders = [] }: LedgerValue, action: LedgerAction): Refusal | undefined {
  const signedAt = signedAtOf(action)
  if (signedAt === undefined) return undefined
  if (orders.includes(signedAt)) return refuse('unchanged', 'this order has been carried out already')
  return orders.length === MAX_ORDERS && signedAt < orders[0]!
    ? refuse('stale', `the order was signed before the last ${MAX_ORDERS} orders of its generation; sign it again`)
    : undefined
}

/** Records the order behind an action in its result. A new generation starts with none. */
export function withOrderUsed(result: LedgerValue, action: LedgerAction): LedgerValue {
  if (action.type === 'start') return result.orders === undefined ? result : { ...result, orders: [] }
  const signedAt = signedAtOf(action)
  if (signedAt === undefined) return result
  return { ...result, orders: [...(result.orders ?? []), signedAt].sort((a, b) => a - b).slice(-MAX_ORDERS) }
}
