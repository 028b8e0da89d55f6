import type { Millis } from '../../protocol/index.ts'
import { refuse } from './refusal.ts'
import type { LedgerAction, Progress, Refusal } from './value.ts'

// The daemon that an operator uses keeps the signed order. It must not be able to pause, resume or promote with it again.

/** How many orders of one generation are told apart. Any that was signed before all of those counts as used. */
export const MAX_ORDERS = 64

/** A write-off belongs to no generation. readmit.ts keeps it from being replayed. */
const signedAtOf = (action: LedgerAction): Millis | undefined =>
  action.type !== 'write-off' && 'signedAt' in action ? action.signedAt : undefined

export function refuseIfUsed({ orders = [] }: Progress, action: LedgerAction): Refusal | undefined {
  const signedAt = signedAtOf(action)
  if (signedAt === undefined) return undefined
  if (orders.includes(signedAt)) return refuse('unchanged', 'this order has been carried out already')
  return orders.length === MAX_ORDERS && signedAt < orders[0]!
    ? refuse('stale', `the order was signed before the last ${MAX_ORDERS} orders of its generation; sign it again`)
    : undefined
}

/** Records the order behind an action in its result. A new generation starts with none. */
export function withOrderUsed<T extends Progress>(result: T, action: LedgerAction): T {
  if (action.type === 'start') return result.orders === undefined ? result : { ...result, orders: [] }
  const signedAt = signedAtOf(action)
  if (signedAt === undefined) return result
  return { ...result, orders: [...(result.orders ?? []), signedAt].sort((a, b) => a - b).slice(-MAX_ORDERS) }
}

/** Refuses an operator command that has already taken effect or targets another generation, such as a retry. */
export function refuseIfStale({ generation, wave, phase }: Progress, action: LedgerAction): Refusal | undefined {
  if (!('meant' in action) || action.meant === undefined) return undefined
  const { meant } = action
  if (meant.generation !== generation)
    return refuse(
      'stale',
      `the command is for generation ${meant.generation}, but the latest is generation ${generation}`,
    )
  if (action.type === 'promote' && (wave > meant.wave || phase === 'done'))
    return refuse('unchanged', `wave ${meant.wave + 1} of generation ${generation} has already finished`)
  return undefined
}
