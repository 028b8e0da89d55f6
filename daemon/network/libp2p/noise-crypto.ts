import { createHmac, createPrivateKey, createPublicKey, diffieHellman, type KeyObject } from 'node:crypto'
import type { ICryptoInterface } from '@chainsafe/libp2p-noise'
import { defaultCrypto } from '@chainsafe/libp2p-noise/crypto'

const hmac = (key: Uint8Array, ...parts: readonly Uint8Array[]): Buffer =>
  createHmac('sha256', key).update(Buffer.concat(parts)).digest()

const privateKeys = new WeakMap<object, KeyObject>()
const X25519 = { kty: 'OKP', crv: 'X25519' } as const
const base64url = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64url')

/**
 * Noise primitives backed by Node's crypto. The library's own key derivation is slow, because it is JavaScript that
 * runs too rarely to be JIT-compiled.
 */
export const noiseCrypto: ICryptoInterface = {
  ...defaultCrypto,
  // Import keys as JWK instead of DER, which the library uses. OpenSSL 3 takes several times longer to parse a DER key
  // than to compute the shared secret.
  generateX25519KeyPair() {
    const pair = defaultCrypto.generateX25519KeyPair()
    const key = { ...X25519, d: base64url(pair.privateKey), x: base64url(pair.publicKey) }
    privateKeys.set(pair.privateKey, createPrivateKey({ key, format: 'jwk' }))
    return pair
  },
  generateX25519SharedKey(own, other) {
    const privateKey = privateKeys.get(own)
    if (privateKey === undefined) return defaultCrypto.generateX25519SharedKey(own, other)
    const publicKey = createPublicKey({ key: { ...X25519, x: base64url(other.subarray()) }, format: 'jwk' })
    return diffieHellman({ privateKey, publicKey })
  },
  /** HKDF as defined in the Noise specification, section 4.3. */
  getHKDF(chainingKey, inputKeyMaterial) {
    const key = hmac(chainingKey, inputKeyMaterial)
    const first = hmac(key, Uint8Array.of(1))
    const second = hmac(key, first, Uint8Array.of(2))
    return [first, second, hmac(key, second, Uint8Array.of(3))]
  },
}
