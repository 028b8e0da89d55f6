import { applyDelta, encodeDelta, LIMITS } from '../../../protocol/index.ts'
import { decodeOutcome, encodeOutcome, type LedgerValue, type ProposerOutcome } from '../../../rollout/index.ts'
import type { Base } from '../gossip/announcements.ts'

// Delta-encodes the answer to a forwarded proposal. The answer holds the whole ledger value, which grows with the
// number of permits. So the caller names the newest signed ledger value that it has, and the voter sends only the
// difference.

/** The first byte of a delta-encoded answer. msgpack never uses this value. */
const DELTA = 0xc1
/** The minimum size at which an answer is delta-encoded. */
const MIN_BYTES = 4_096
/** The maximum number of encoded answers cached per ledger value. */
const MAX_CACHED = 16

/** Caches encoded answers, because all requests in a batch get the same answer, except for refused requests. */
const answers = new WeakMap<LedgerValue, Map<string, Uint8Array>>()

export function encodeAnswer(outcome: ProposerOutcome, base: Base | undefined): Uint8Array {
  if (outcome.type === 'no-quorum') return encodeOutcome(outcome)
  const known = answers.get(outcome.value) ?? new Map<string, Uint8Array>()
  answers.set(outcome.value, known)
  const key = JSON.stringify([base?.id.join(), outcome.type === 'refused' && outcome.refusal])
  if (known.has(key)) return known.get(key)!
  const whole = encodeOutcome(outcome)
  const isSmall = base === undefined || whole.byteLength < MIN_BYTES
  const answer = isSmall ? whole : Buffer.concat([Uint8Array.of(DELTA), encodeDelta(base.bytes, whole)])
  if (known.size < MAX_CACHED) known.set(key, answer)
  return answer
}

/**
 * Decodes a voter's answer, which may be a delta against `base`, an earlier signed ledger value. Throws `corrupt` or
 * `too-large`.
 */
export const decodeAnswer = (answer: Uint8Array, base: Base | undefined): ProposerOutcome =>
  decodeOutcome(
    answer[0] === DELTA && base !== undefined ? applyDelta(base.bytes, answer.subarray(1), LIMITS.rpcMessage) : answer,
  )
