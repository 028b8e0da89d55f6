// Everything secret about a group's ingress follows from one secret, so hosts agree on it without talking.
import { createCipheriv, createDecipheriv, createECDH, createHash, hkdfSync, randomBytes } from 'node:crypto'

const NONCE_BYTES = 12
const TAG_BYTES = 16
const P256_ORDER = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n

const derive = (secret: string, purpose: string, bytes = 32): Buffer =>
  Buffer.from(hkdfSync('sha256', secret, 'fleetd/ingress/1', purpose, bytes))

export type PrivateJwk = Readonly<Record<'crv' | 'kty' | 'x' | 'y' | 'd', string>>

/** Derives a P-256 key. The extra 64 bits make the modulo's bias negligible (FIPS 186-5, A.2.1). */
export function keyPair(secret: string, purpose: 'account' | 'authority'): PrivateJwk {
  const scalar = (BigInt(`0x${derive(secret, purpose, 40).toString('hex')}`) % (P256_ORDER - 1n)) + 1n
  const d = Buffer.from(scalar.toString(16).padStart(64, '0'), 'hex')
  const curve = createECDH('prime256v1')
  curve.setPrivateKey(d)
  const point = curve.getPublicKey()
  const [x, y] = [point.toString('base64url', 1, 33), point.toString('base64url', 33)]
  return { crv: 'P-256', kty: 'EC', x, y, d: d.toString('base64url') }
}

/** The thumbprint of RFC 7638. */
export const thumbprintOf = ({ crv, kty, x, y }: PrivateJwk): string =>
  createHash('sha256').update(JSON.stringify({ crv, kty, x, y })).digest('base64url')

export const caddyPassword = (secret: string): string => derive(secret, 'caddy').toString('hex')

/** Encrypts a message for hosts that hold the secret. `context` must be the same to open it. */
export function seal(secret: string, context: string, message: Uint8Array): Uint8Array {
  const nonce = randomBytes(NONCE_BYTES)
  const cipher = createCipheriv('aes-256-gcm', derive(secret, 'messages'), nonce).setAAD(Buffer.from(context))
  return Buffer.concat([nonce, cipher.update(message), cipher.final(), cipher.getAuthTag()])
}

/** Returns undefined unless the message was sealed with this secret and context. */
export function unseal(secret: string, context: string, sealed: Uint8Array): Uint8Array | undefined {
  try {
    const [key, nonce] = [derive(secret, 'messages'), sealed.subarray(0, NONCE_BYTES)]
    const cipher = createDecipheriv('aes-256-gcm', key, nonce, { authTagLength: TAG_BYTES })
    cipher.setAAD(Buffer.from(context)).setAuthTag(sealed.subarray(-TAG_BYTES))
    return Buffer.concat([cipher.update(sealed.subarray(NONCE_BYTES, -TAG_BYTES)), cipher.final()])
  } catch {
    return undefined
  }
}
