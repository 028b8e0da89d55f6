// @libp2p/crypto trusts a DER value's declared length, so seven bytes from an unauthenticated peer can make it allocate
// gigabytes (js-libp2p pull request 3587). Noise handshakes, peer ids from mDNS and relay records all use this decoder,
// which the package does not export, and there is no earlier hook.
import { KeyType, PublicKey } from '../../../../node_modules/@libp2p/crypto/dist/src/keys/keys.js'

const decode = PublicKey.decode

/** Rejects every key type except Ed25519 before the key material is parsed. */
const decodeEd25519: typeof decode = (bytes, options) => {
  const key = decode(bytes, options)
  if (key.Type !== KeyType.Ed25519)
    throw new Error(`only Ed25519 keys are accepted, not ${key.Type ?? 'an unknown type'}`)
  return key
}
Object.assign(PublicKey, { decode: decodeEd25519 })
