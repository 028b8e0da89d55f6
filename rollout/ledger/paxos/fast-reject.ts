import type { Millis } from '../../../protocol/index.ts'
import { apply } from '../reducer/apply.ts'
import { isRefusal } from '../rules/refusal.ts'
import type { LedgerAction, LedgerValue, PlanLookup } from '../state/value.ts'
import type { ProposerOutcome } from './messages.ts'

/** For how long a cached ledger value may be used to refuse permit requests without asking a quorum. */
const FRESH_MS = 2_000

/**
 * Refuses a permit request from a recently committed value, without a quorum round trip. Most requests fail anyway,
 * because another node has just taken the permit. A stale refusal is harmless, because the host retries. Drains and
 * reboots are excluded, since their refusal is returned to a user. Returns undefined if a quorum must decide.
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
  // If the cached value lists a permit for this host, ask a quorum. Answering from the cache would let the host use a
  // permit that may already have been released.
  if (value.permits.some(({ node }) => node === action.node)) return undefined
  const result = apply(value, action, plans)
  return isRefusal(result) ? { type: 'refused', refusal: result, value } : undefined
}
