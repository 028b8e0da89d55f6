import { generateKeyPair } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey, peerIdFromString } from '@libp2p/peer-id'
import { expect, test } from 'vitest'

// This test is in a separate file so that no other test's imports can restrict the key decoder to Ed25519 first.
test("the relay library's bundled key decoder rejects non-Ed25519 keys", async () => {
  const other = peerIdFromPrivateKey(await generateKeyPair('secp256k1')).toString()
  expect(peerIdFromString(other).type).toBe('secp256k1')
  await import('../../../../daemon/network/relay/library.ts')
  expect(() => peerIdFromString(other)).toThrow()
})
