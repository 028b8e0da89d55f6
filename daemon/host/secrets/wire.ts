import * as z from 'zod'
import { fields, LIMITS, MAX_SECRET_PAYLOAD, secretMatches, secretName } from '../../../protocol/index.ts'
import { type Codec, defineRpc, message } from '../../network/rpc/define.ts'

/**
 * The maximum number of statements or entries per response. It limits how long verifying their signatures blocks the
 * event loop.
 */
export const PAGE_ITEMS = 64
const PAGE_BYTES = LIMITS.rpcMessage / 2

const certificate = fields.bytes(LIMITS.certificate)
const versions = z.array(fields.digest).max(PAGE_ITEMS)
const statement = fields.bytes(LIMITS.secret)

/** A statement and its payload, as they are stored and sent. */
export const packedEntry = z.tuple([statement, fields.bytes(MAX_SECRET_PAYLOAD).nullable()])
export type PackedEntry = z.infer<typeof packedEntry>

const secretMessage = <T>(schema: z.ZodType<T>): Codec<T> =>
  message(schema, LIMITS.rpcMessage, 2 * LIMITS.storedSecrets)

// The requests that hosts make of each other. Only FETCH and STORE carry values.

/** The newest statement about each secret whose name sorts after `after`, or about `name` alone. */
export const LIST = defineRpc('secret-list', {
  request: secretMessage(
    z.object({ group: fields.label, name: secretName.nullable(), after: z.string().max(LIMITS.name) }),
  ),
  response: secretMessage(z.object({ statements: z.array(statement).max(PAGE_ITEMS), more: z.boolean() })),
})
/**
 * Lists the versions that the caller is authorized to hold, or none if the hash of that list equals `fingerprint`.
 * `isReply` tells the receiver not to start a sync in return.
 */
export const OFFER = defineRpc('secret-offer', {
  request: secretMessage(
    z.object({ group: fields.label, certificate, fingerprint: fields.digest, isReply: z.boolean() }),
  ),
  response: secretMessage(z.array(fields.digest).max(LIMITS.storedSecrets)),
})
/**
 * Returns as many requested versions as fit in one response. `withheld` lists the versions that the caller is not
 * authorized to hold.
 */
export const FETCH = defineRpc('secret-fetch', {
  request: secretMessage(z.object({ certificate, versions })),
  response: secretMessage(z.object({ entries: z.array(packedEntry).max(PAGE_ITEMS), withheld: versions })),
})
export const CERTIFICATE = defineRpc('secret-certificate', {
  request: secretMessage(z.null()),
  response: secretMessage(certificate),
})
/** Stores a secret entry on the receiver, which responds once the entry is on disk. */
export const STORE = defineRpc('secret-store', {
  request: secretMessage(packedEntry),
  response: secretMessage(z.null()),
})

/** Compares the receiver's secrets with the guesses in a signed SECRET_COMPARISON. */
export const COMPARE = defineRpc('secret-compare', {
  request: secretMessage(fields.bytes(LIMITS.secretComparison)),
  response: secretMessage(secretMatches),
})

/** Returns as many leading items as fit in one response. */
export function pageOf<T>(items: readonly T[], bytesOf: (item: T) => number): T[] {
  let bytes = 0
  return items.slice(0, PAGE_ITEMS).filter(item => {
    bytes += bytesOf(item)
    return bytes <= PAGE_BYTES
  })
}
