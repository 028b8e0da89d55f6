import { createHmac } from 'node:crypto'
import type { ICryptoInterface } from '@chainsafe/libp2p-noise'
// The package does not export its default functions, so they are imported by path. package.json pins the version.
import { defaultCrypto } from '../../node_modules/@chainsafe/libp2p-noise/dist/src/crypto/index.js'

const hmac = (key: Uint8Array, ...parts: readonly Uint8Array[]): Buffer =>
  createHmac('sha256', key).update(Buffer.concat(parts)).digest()

/** Noise's primitives. The library derives keys in JavaScript, which a daemon runs too rarely to compile. */
export const noiseCrypto: ICryptoInterface = {
  ...defaultCrypto,
  /** The Noise specification, section 4.3. */
  getHKDF(chainingKey, inputKeyMaterial) {
    const key = hmac(chainingKey, inputKeyMaterial)
    const first = hmac(key, Uint8Array.of(1))
    const second = hmac(key, first, Uint8Array.of(2))
    return [first, second, hmac(key, second, Uint8Array.of(3))]
  },
}
