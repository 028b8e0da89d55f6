// The package does not export its protobuf codec, so it is imported by path. package.json pins the version.
import { KeyType, PublicKey } from '../../node_modules/@libp2p/crypto/dist/src/keys/keys.js'

const decode = PublicKey.decode

/**
 * Refuses every key type but Ed25519 before its key material is parsed. @libp2p/crypto trusts the length that a DER value
 * claims, so seven bytes from a stranger can cost gigabytes (js-libp2p pull request 3587). Noise handshakes, peer ids from
 * mDNS and relay records all pass through this one function, and the library has no hook before it.
 */
const decodeEd25519: typeof decode = (bytes, options) => {
  const key = decode(bytes, options)
  if (key.Type !== KeyType.Ed25519)
    throw new Error(`only Ed25519 keys are accepted, not ${key.Type ?? 'an unknown type'}`)
  return key
}
Object.assign(PublicKey, { decode: decodeEd25519 })
