import * as z from 'zod'
import { fields, LIMITS, MAX_SECRET_PAYLOAD, secretName } from '../../../protocol/index.ts'
import { messageParser } from '../../cluster/incoming.ts'

/**
 * The maximum number of statements or entries per response. It limits how long verifying their signatures blocks the
 * event loop.
 */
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
  /**
   * Lists the versions that the caller is authorized to hold, or none if the hash of that list equals `fingerprint`.
   * `isReply` tells the receiver not to start a sync in return.
   */
  'secret-offer': {
    request: z.object({ group: fields.label, certificate, fingerprint: fields.digest, isReply: z.boolean() }),
    response: z.array(fields.digest).max(LIMITS.storedSecrets),
  },
  /**
   * Returns as many requested versions as fit in one response. `withheld` lists the versions that the caller is not
   * authorized to hold.
   */
  'secret-fetch': {
    request: z.object({ certificate, versions: z.array(fields.digest).max(PAGE_ITEMS) }),
    response: z.object({
      entries: z.array(packedEntry).max(PAGE_ITEMS),
      withheld: z.array(fields.digest).max(PAGE_ITEMS),
    }),
  },
  'secret-certificate': { request: z.null(), response: certificate },
  /** Stores a secret entry on the receiver, which responds once the entry is on disk. */
  'secret-store': { request: packedEntry, response: z.null() },
} as const

export type SecretRpc = keyof typeof SERVICES
export type RequestOf<S extends SecretRpc> = z.infer<(typeof SERVICES)[S]['request']>
export type ResponseOf<S extends SecretRpc> = z.infer<(typeof SERVICES)[S]['response']>

export const parse = messageParser('data about secrets', LIMITS.rpcMessage, 2 * LIMITS.storedSecrets)

/** Returns as many leading items as fit in one response. */
export function pageOf<T>(items: readonly T[], bytesOf: (item: T) => number): T[] {
  let bytes = 0
  return items.slice(0, PAGE_ITEMS).filter(item => {
    bytes += bytesOf(item)
    return bytes <= PAGE_BYTES
  })
}
