import type { Millis } from '../../protocol/index.ts'
import { apply } from './apply.ts'
import type { ProposerOutcome } from './messages.ts'
import { isRefusal } from './refusal.ts'
import type { LedgerAction, LedgerValue, PlanLookup } from './value.ts'

/** How long a committed value stays fresh enough to refuse a permit without a quorum. */
const FRESH_MS = 2_000

/**
 * Refuses a permit request using a recently committed value; most requests lose to a node that just took the permit. A
 * refusal needs no quorum, because the host only retries. That does not hold for a drain or a reboot, whose refusal is
 * the answer to a command. Returns undefined if a quorum must decide.
 */
export function fastReject(
  known: { readonly value: LedgerValue; readonly at: Millis } | undefined,
  action: LedgerAction,
  plans: PlanLookup,
  now: Millis,
): Extract<ProposerOutcome, { type: 'refused' }> | undefined {
  if (action.type !== 'grant' || known === undefined || now - known.at > FRESH_MS) return undefined
  if (action.drain === true || action.reboot !== undefined) return undefined
  const { value } = known
  // The host would treat its permit in the returned value as granted, though it may have been released since.
  if (value.permits.some(({ node }) => node === action.node)) return undefined
  const result = apply(value, action, plans)
  return isRefusal(result) ? { type: 'refused', refusal: result, value } : undefined
}
