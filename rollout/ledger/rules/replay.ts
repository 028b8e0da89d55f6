import type { Millis } from '../../../protocol/index.ts'
import type { LedgerAction, Progress, Refusal } from '../state/value.ts'
import { refuse } from './refusal.ts'

// Replay protection: a daemon that submits a signed pause, resume or promote order must not be able to reuse the order.

/** The maximum number of orders recorded per generation. At the limit, an order older than all of them is refused. */
export const MAX_ORDERS = 64

/**
 * Returns the signing time that identifies the operator's command behind an action. Undefined for a write-off, which
 * belongs to no rollout and has its own replay protection in readmit.ts.
 */
const signedAtOf = (action: LedgerAction): Millis | undefined =>
  action.type !== 'write-off' && 'signedAt' in action ? action.signedAt : undefined

export function refuseIfUsed({ orders = [] }: Progress, action: LedgerAction): Refusal | undefined {
  const signedAt = signedAtOf(action)
  if (signedAt === undefined) return undefined
  if (orders.includes(signedAt)) return refuse('unchanged', 'this command has already been applied')
  return orders.length === MAX_ORDERS && signedAt < orders[0]!
    ? refuse(
        'stale',
        `the command was rejected as a possible replay, because it was signed before this rollout's last ${MAX_ORDERS} commands; sign it again`,
      )
    : undefined
}

/**
 * Records the signing time of the operator command in `action`, so that the command cannot be replayed. Starting a new
 * rollout clears the recorded times.
 */
export function withOrderUsed<T extends Progress>(result: T, action: LedgerAction): T {
  if (action.type === 'start') return result.orders === undefined ? result : { ...result, orders: [] }
  const signedAt = signedAtOf(action)
  if (signedAt === undefined) return result
  return { ...result, orders: [...(result.orders ?? []), signedAt].sort((a, b) => a - b).slice(-MAX_ORDERS) }
}

/** Refuses an operator command that targets another generation, or is a retry of one that already took effect. */
export function refuseIfStale({ generation, wave, phase }: Progress, action: LedgerAction): Refusal | undefined {
  if (!('meant' in action) || action.meant === undefined) return undefined
  const { meant } = action
  if (meant.generation !== generation)
    return refuse(
      'stale',
      `the command is for rollout generation ${meant.generation}, but the latest is generation ${generation}`,
    )
  if (action.type === 'promote' && (wave > meant.wave || phase === 'done'))
    return refuse('unchanged', `wave ${meant.wave + 1} of generation ${generation} has already finished`)
  return undefined
}
