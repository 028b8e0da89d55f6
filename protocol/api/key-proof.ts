import type { PublicKey } from '../identity/ids.ts'
import { type KeyPair, verifySignature } from '../identity/keys.ts'

/**
 * The HTTP authentication scheme with which a client proves that it holds a key:
 * `Authorization: Fleet-Key PUBLIC-KEY.SIGNATURE`.
 */
export const KEY_SCHEME = 'Fleet-Key'

/** A TLS 1.3 connection. Both ends export the same keying material, which is unique to the connection (RFC 9266). */
export interface TlsSession {
  exportKeyingMaterial(length: number, label: string, context: Buffer): Buffer
}

/**
 * Builds the challenge that the client signs. The prefix ensures that the signature cannot be passed off as a
 * statement's signature, because a statement's signed bytes are always a msgpack array.
 */
const challengeOf = (session: TlsSession): Buffer =>
  Buffer.concat([
    Buffer.from('fleetd/api-key-proof/1\0'),
    session.exportKeyingMaterial(32, 'EXPORTER-Channel-Binding', Buffer.alloc(0)),
  ])

/** The value of an Authorization header that is valid on this connection only. */
export const proveKey = (key: KeyPair, session: TlsSession): string =>
  `${KEY_SCHEME} ${key.publicKey}.${Buffer.from(key.sign(challengeOf(session))).toString('base64url')}`

/** Verifies an Authorization header against this connection, and returns the client's public key if it is valid. */
export function provenKey(authorization: string, session: TlsSession): PublicKey | undefined {
  const [, key, signature] = /^\S+ +([0-9a-f]{64})\.([\w-]{86})$/.exec(authorization) ?? []
  if (key === undefined || signature === undefined) return undefined
  const isValid = verifySignature(key as PublicKey, challengeOf(session), Buffer.from(signature, 'base64url'))
  return isValid ? (key as PublicKey) : undefined
}
