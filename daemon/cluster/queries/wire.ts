import * as z from 'zod'
import {
  ANSWER,
  check,
  type Digest,
  decode,
  encode,
  FleetError,
  fields,
  LIMITS,
  objectionText,
} from '../../../protocol/index.ts'

/** The service at which an asker takes one answer from who gave it. */
export const ANSWERS = 'query-answer'
/** The service at which whoever has passed a query on, or has asked it, takes a batch. */
export const BATCHES = 'query-answers'
/** Answers in one batch at most: verifying them holds the asker's loop for some 20 ms. */
export const MAX_BATCH = 64

/** Signed answers to one query, as their authors gave them and not verified. */
export interface Batch {
  readonly query: Digest
  readonly answers: readonly Uint8Array[]
}

const schema = z.tuple([
  fields.digest,
  z
    .array(
      z.custom<Uint8Array>(
        value => value instanceof Uint8Array && value.byteLength <= ANSWER.maxBytes,
        'expected an answer',
      ),
    )
    .min(1)
    .max(MAX_BATCH),
])

export const encodeBatch = ({ query, answers }: Batch): Uint8Array => encode([query, answers])

/** Throws `corrupt` or `too-large`. */
export function decodeBatch(bytes: Uint8Array): Batch {
  const parsed = check(schema, decode(bytes, LIMITS.rpcMessage, MAX_BATCH + 2))
  if (!parsed.success) throw new FleetError('corrupt', `not a batch of answers: ${objectionText(parsed.objection)}`)
  const [query, answers] = parsed.data
  return { query, answers }
}
