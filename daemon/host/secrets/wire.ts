import * as z from 'zod'
import { fields, LIMITS, MAX_SECRET_PAYLOAD, secretName } from '../../../protocol/index.ts'
import { messageParser } from '../../cluster/incoming.ts'

/** The most statements or entries in one response. Verifying their signatures blocks the event loop. */
export const PAGE_ITEMS = 64
const PAGE_BYTES = LIMITS.rpcMessage / 2

const certificate = fields.bytes(LIMITS.certificate)
const statement = fields.bytes(LIMITS.secret)

/** A statement and its payload, as they are stored and sent. */
export const packedEntry = z.tuple([statement, fields.bytes(MAX_SECRET_PAYLOAD).nullable()])
export type PackedEntry = z.infer<typeof packedEntry>

/** The requests that hosts make of each other. Only `secret-fetch` and `secret-store` carry values. */
export const SERVICES = {
  /** The newest statement about each secret whose name sorts after `after`, or about `name` alone. */
  'secret-list': {
    request: z.object({ group: fields.label, name: secretName.nullable(), after: z.string().max(LIMITS.name) }),
    response: z.object({ statements: z.array(statement).max(PAGE_ITEMS), more: z.boolean() }),
  },
  /** The versions that the asker may hold; none if they hash to `fingerprint`. `isReply`: do not ask back. */
  'secret-offer': {
    request: z.object({ group: fields.label, certificate, fingerprint: fields.digest, isReply: z.boolean() }),
    response: z.array(fields.digest).max(LIMITS.storedSecrets),
  },
  /** As many of the versions as fit in one answer. `withheld`: those that the asker may not hold. */
  'secret-fetch': {
    request: z.object({ certificate, versions: z.array(fields.digest).max(PAGE_ITEMS) }),
    response: z.object({
      entries: z.array(packedEntry).max(PAGE_ITEMS),
      withheld: z.array(fields.digest).max(PAGE_ITEMS),
    }),
  },
  'secret-certificate': { request: z.null(), response: certificate },
  /** Answers once the entry is on disk. */
  'secret-store': { request: packedEntry, response: z.null() },
} as const

export type SecretRpc = keyof typeof SERVICES
export type RequestOf<S extends SecretRpc> = z.infer<(typeof SERVICES)[S]['request']>
export type ResponseOf<S extends SecretRpc> = z.infer<(typeof SERVICES)[S]['response']>

export const parse = messageParser('data about secrets', LIMITS.rpcMessage, 2 * LIMITS.storedSecrets)

/** The first items, as many as fit in one answer. */
export function pageOf<T>(items: readonly T[], bytesOf: (item: T) => number): T[] {
  let bytes = 0
  return items.slice(0, PAGE_ITEMS).filter(item => {
    bytes += bytesOf(item)
    return bytes <= PAGE_BYTES
  })
}
