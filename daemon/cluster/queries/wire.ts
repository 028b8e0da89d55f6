import * as z from 'zod'
import { ANSWER, type Digest, encode, fields, LIMITS } from '../../../protocol/index.ts'
import { message } from '../../network/rpc/define.ts'

/** The RPC service on which a querying node receives a single answer directly from the responding node. */
export const ANSWERS = 'query-answer'
/** The RPC service on which the asker, or a node on the return path, receives a batch of answers. */
export const BATCHES = 'query-answers'
/** The maximum number of answers per batch. Verifying this many blocks the asker's event loop for about 20 ms. */
export const MAX_BATCH = 64

/** Signed answers to one query, not yet verified. */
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

const batchMessage = message(schema, LIMITS.rpcMessage, MAX_BATCH + 2)

export const encodeBatch = ({ query, answers }: Batch): Uint8Array => encode([query, answers])

/** Decodes a batch of query answers. Throws `corrupt` or `too-large`. */
export function decodeBatch(bytes: Uint8Array): Batch {
  const [query, answers] = batchMessage.decode(bytes, 'batch of query answers')
  return { query, answers }
}
