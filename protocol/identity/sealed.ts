// Encrypts a few bytes for the holder of an Ed25519 key, as libsodium's sealed boxes do: with a key agreed between a
// new X25519 key and the X25519 form of the recipient's (RFC 7748, section 4.1).
import {
  createCipheriv,
  createDecipheriv,
  createHash,
  createPrivateKey,
  createPublicKey,
  diffieHellman,
  generateKeyPairSync,
  hkdfSync,
  type KeyObject,
} from 'node:crypto'
import type { PublicKey } from './ids.ts'
import type { KeyPair } from './keys.ts'

const P = 2n ** 255n - 19n
const KEY_BYTES = 32
const TAG_BYTES = 16
const X25519_PKCS8_PREFIX = Buffer.from('302e020100300506032b656e04220420', 'hex')
/** Each agreed key encrypts one message. */
const NONCE = Buffer.alloc(12)

function inverse(value: bigint): bigint {
  let result = 1n
  for (let [base, exponent] = [value, P - 2n]; exponent > 0n; [base, exponent] = [(base * base) % P, exponent >> 1n])
    if (exponent & 1n) result = (result * base) % P
  return result
}

const x25519Key = (raw: Uint8Array): KeyObject =>
  createPublicKey({ key: { kty: 'OKP', crv: 'X25519', x: Buffer.from(raw).toString('base64url') }, format: 'jwk' })

function montgomeryOf(key: PublicKey): Buffer {
  const y = (BigInt(`0x${Buffer.from(key, 'hex').reverse().toString('hex')}`) % 2n ** 255n) % P
  const u = ((1n + y) * inverse((1n - y + P) % P)) % P
  return Buffer.from(u.toString(16).padStart(2 * KEY_BYTES, '0'), 'hex').reverse()
}

const keyFrom = (shared: Buffer, sender: Uint8Array, recipient: PublicKey): Buffer =>
  Buffer.from(hkdfSync('sha256', shared, sender, `fleetd/sealed/1 ${recipient}`, KEY_BYTES))

export function sealFor(recipient: PublicKey, plain: Uint8Array): Uint8Array {
  const { publicKey, privateKey } = generateKeyPairSync('x25519')
  const sender = publicKey.export({ type: 'spki', format: 'der' }).subarray(-KEY_BYTES)
  const shared = diffieHellman({ privateKey, publicKey: x25519Key(montgomeryOf(recipient)) })
  const cipher = createCipheriv('aes-256-gcm', keyFrom(shared, sender, recipient), NONCE)
  return new Uint8Array(Buffer.concat([sender, cipher.update(plain), cipher.final(), cipher.getAuthTag()]))
}

/** Returns undefined if the bytes were not sealed for this key, or were changed. */
export function unseal({ seed, publicKey }: KeyPair, sealed: Uint8Array): Uint8Array | undefined {
  try {
    const scalar = createHash('sha512').update(seed).digest().subarray(0, KEY_BYTES)
    const key = Buffer.concat([X25519_PKCS8_PREFIX, scalar])
    const sender = sealed.subarray(0, KEY_BYTES)
    const privateKey = createPrivateKey({ key, format: 'der', type: 'pkcs8' })
    const shared = diffieHellman({ privateKey, publicKey: x25519Key(sender) })
    const decipher = createDecipheriv('aes-256-gcm', keyFrom(shared, sender, publicKey), NONCE)
    decipher.setAuthTag(sealed.subarray(-TAG_BYTES))
    return new Uint8Array(Buffer.concat([decipher.update(sealed.subarray(KEY_BYTES, -TAG_BYTES)), decipher.final()]))
  } catch {
    return undefined
  }
}
