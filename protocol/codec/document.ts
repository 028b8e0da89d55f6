import { FleetError } from '../errors.ts'
import type { Digest } from '../identity/ids.ts'
import { sha256 } from '../identity/keys.ts'
import { LIMITS } from '../limits.ts'
import { idOf } from '../statements/statement.ts'
import { decode, encode } from './codec.ts'
import { isName, NeedsUpgradeError } from './newer.ts'

/** A document is an operator's statement that every member stores on disk and syncs to its peers. */
export type DocumentKind = 'plan' | 'policy' | 'revocation' | 'recovery' | 'copies'

const KINDS: readonly unknown[] = ['plan', 'policy', 'revocation', 'recovery', 'copies'] satisfies DocumentKind[]
const isKind = (given: unknown): given is DocumentKind => KINDS.includes(given)

export const encodeDocument = (kind: DocumentKind, statement: Uint8Array): Uint8Array => encode([kind, statement])

/**
 * Decodes a document. Throws `corrupt` or `too-large`, or NeedsUpgradeError for a kind that this version does not know.
 */
export function decodeDocument(bytes: Uint8Array): { kind: DocumentKind; statement: Uint8Array } {
  const { kind, statement } = decodeAnyKind(bytes)
  if (isKind(kind)) return { kind, statement }
  throw new NeedsUpgradeError('a fleet document', `the kind "${kind}"`)
}

function decodeAnyKind(bytes: Uint8Array): { kind: string; statement: Uint8Array } {
  const raw = decode(bytes, LIMITS.plan + 1024)
  if (Array.isArray(raw) && raw.length === 2 && isName(raw[0]) && raw[1] instanceof Uint8Array)
    return { kind: raw[0], statement: raw[1] }
  throw new FleetError('corrupt', 'cannot read a signed fleet document: the data is damaged or in the wrong format')
}

/**
 * Returns a document's id, which is the hash of its signed part only. If the id covered all bytes, an attacker could
 * fill the store with valid variants of one document, by adding signatures or re-encoding lengths. For invalid input,
 * returns the hash of all the bytes. Never throws.
 */
export function documentId(bytes: Uint8Array): Digest {
  try {
    return idOf(decodeAnyKind(bytes).statement)
  } catch {
    return sha256(bytes)
  }
}
