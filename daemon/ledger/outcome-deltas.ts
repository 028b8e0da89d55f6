import { applyDelta, encodeDelta, LIMITS } from '../../protocol/index.ts'
import { decodeOutcome, encodeOutcome, type LedgerValue, type ProposerOutcome } from '../../rollout/index.ts'
import type { Base } from './announcements.ts'

// The answer to a forwarded proposal holds the whole value, which grows with the permits. So the asker names the newest
// notice that it has, and the voter answers with the difference from that.

/** The byte that msgpack never uses. It begins an answer that is a delta. */
const DELTA = 0xc1
/** A smaller answer is sent as it is. */
const MIN_BYTES = 4_096
/** Answers that are kept for one value. */
const MAX_CACHED = 16

/** The requests of one batch get the same answers, apart from their refusals. */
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

/** Throws `corrupt` or `too-large`. `base` is the notice that the proposal named. */
export const decodeAnswer = (answer: Uint8Array, base: Base | undefined): ProposerOutcome =>
  decodeOutcome(
    answer[0] === DELTA && base !== undefined ? applyDelta(base.bytes, answer.subarray(1), LIMITS.rpcMessage) : answer,
  )
