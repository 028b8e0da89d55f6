import * as z from 'zod'
import { type Digest, LIMITS } from '../../../protocol/index.ts'
import { BYTES, defineRpc, message } from '../../network/rpc/define.ts'

/**
 * The maximum number of statements per response. This many statements of the maximum size still fit in one response.
 */
export const MAX_STATEMENTS = 100

const hex = z
  .string()
  .regex(/^[0-9a-f]{64}$/)
  .transform(text => text as Digest)
const questionSchema = z.union([
  z.tuple([z.literal('differ'), hex]),
  z.tuple([z.literal('get'), z.array(hex).max(MAX_STATEMENTS)]),
])
const statementsSchema = z
  .array(z.custom<Uint8Array>(value => value instanceof Uint8Array && value.byteLength <= LIMITS.push))
  .max(MAX_STATEMENTS)
export const idList = message(z.array(hex).max(LIMITS.pushes + 1))
export const statementList = message(statementsSchema)

/**
 * Syncs the records of registry pushes. A `differ` request asks for an `idList` of all pushes that the peer knows, unless
 * those ids hash to the given digest. A `get` request asks for a `statementList` of the signed records with these ids.
 */
export const PUSHES = defineRpc('pushes', { request: message(questionSchema), response: BYTES })
