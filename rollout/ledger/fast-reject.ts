import type { Millis, Plan } from '../../protocol/index.ts'
import { apply } from './apply.ts'
import type { ProposerOutcome } from './proposer.ts'
import { isRefusal } from './refusal.ts'
import type { Action, LedgerValue } from './value.ts'

/** How long a committed value is enough to refuse a permit by. Milliseconds. */
const FRESH = 2_000

/**
 * The answer to a host that asks for a permit in vain, by what was committed a moment ago: most ask for one that somebody else has just got. A refusal needs no quorum,
 * since nobody acts on it: whoever is refused asks again, and finds what was committed meanwhile. Undefined where only a quorum can answer.
 */
export function refusedInVain(
  known: { readonly value: LedgerValue; readonly at: Millis } | undefined,
  action: Action,
  planOf: (value: LedgerValue) => Plan | undefined,
  now: Millis,
): Extract<ProposerOutcome, { type: 'refused' }> | undefined {
  if (action.type !== 'grant' || known === undefined || now - known.at > FRESH) return undefined
  const { value } = known
  // A permit in what comes back would be taken for granted, and may have been given back since.
  if (value.permits.some(({ node }) => node === action.node)) return undefined
  const result = apply(value, action, planOf(value))
  return isRefusal(result) ? { type: 'refused', refusal: result, value } : undefined
}
