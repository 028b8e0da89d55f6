import { randomBytes } from 'node:crypto'
import { pureJsCrypto } from '@chainsafe/libp2p-noise'
import { expect, test } from 'vitest'
import { noiseCrypto } from '../../../../daemon/network/libp2p/noise-crypto.ts'

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex')

test.each([0, 32])('HKDF of a %i-byte input matches the pure-JS implementation', length => {
  const [chainingKey, input] = [randomBytes(32), randomBytes(length)]
  expect(noiseCrypto.getHKDF(chainingKey, input).map(hex)).toEqual(pureJsCrypto.getHKDF(chainingKey, input).map(hex))
})

test('X25519 derives the same shared key as the pure-JS implementation', () => {
  const [ours, theirs] = [noiseCrypto.generateX25519KeyPair(), pureJsCrypto.generateX25519KeyPair()]
  expect(hex(noiseCrypto.generateX25519SharedKey(ours.privateKey, theirs.publicKey))).toBe(
    hex(pureJsCrypto.generateX25519SharedKey(theirs.privateKey, ours.publicKey)),
  )
})

test.each([0, 31, 32])('a public key of %i zero bytes is refused', length => {
  const { privateKey } = noiseCrypto.generateX25519KeyPair()
  expect(() => noiseCrypto.generateX25519SharedKey(privateKey, new Uint8Array(length))).toThrow()
})
