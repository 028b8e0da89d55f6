import * as z from 'zod'
import { type Digest, encode, LIMITS } from '../../../protocol/index.ts'
import { messageParser } from '../../cluster/incoming.ts'

/** The RPC service through which nodes sync their records of registry pushes. */
export const SERVICE = 'pushes'

/**
 * The maximum number of statements per response. This many statements of the maximum size still fit in one response.
 */
export const MAX_STATEMENTS = 100

/**
 * A `differ` request asks for the ids of all registry pushes that the peer knows, unless those ids hash to `summary`. A
 * `get` request asks for the signed push records by id.
 */
export type PushSyncRequest =
  | { readonly type: 'differ'; readonly summary: Digest }
  | { readonly type: 'get'; readonly ids: readonly Digest[] }

const parse = messageParser('push sync message')
const hex = z
  .string()
  .regex(/^[0-9a-f]{64}$/)
  .transform(text => text as Digest)
const questionSchema = z.union([
  z.tuple([z.literal('differ'), hex]),
  z.tuple([z.literal('get'), z.array(hex).max(MAX_STATEMENTS)]),
])
const idsSchema = z.array(hex).max(LIMITS.pushes + 1)
const statementsSchema = z
  .array(z.custom<Uint8Array>(value => value instanceof Uint8Array && value.byteLength <= LIMITS.push))
  .max(MAX_STATEMENTS)

export const encodeSyncRequest = (question: PushSyncRequest): Uint8Array =>
  encode(question.type === 'differ' ? [question.type, question.summary] : [question.type, question.ids])

export function decodeSyncRequest(body: Uint8Array): PushSyncRequest {
  const [type, what] = parse(questionSchema, body)
  return type === 'differ' ? { type, summary: what } : { type, ids: what }
}

export const encodeIds = (ids: readonly Digest[]): Uint8Array => encode(ids)
export const decodeIds = (body: Uint8Array): readonly Digest[] => parse(idsSchema, body)
export const encodeStatements = (statements: readonly Uint8Array[]): Uint8Array => encode(statements)
export const decodeStatements = (body: Uint8Array): readonly Uint8Array[] => parse(statementsSchema, body)
