import { generateKeyPair, publicKeyFromProtobuf, publicKeyToProtobuf } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey, peerIdFromString } from '@libp2p/peer-id'
import { expect, test } from 'vitest'
import { decodeDer } from '../../../../../node_modules/@libp2p/crypto/dist/src/keys/rsa/der.js'
import '../../../../../daemon/network/libp2p/patches/ed25519-only.ts'

test.each(['RSA', 'ECDSA', 'secp256k1'] as const)('a well-formed %s key is refused', async type => {
  const { publicKey } = await generateKeyPair(type as 'RSA', (type === 'RSA' ? 1024 : undefined) as number)
  expect(() => publicKeyFromProtobuf(publicKeyToProtobuf(publicKey))).toThrow(
    `only Ed25519 keys are accepted, not ${type}`,
  )
})

test('the DER parser still allocates as many bytes as a value declares', () => {
  expect(decodeDer(Uint8Array.of(0x02, 0x82, 0x10, 0x00))).toHaveLength(0x1000)
})

test('a peer id is decoded only when it holds an Ed25519 key', async () => {
  const ours = peerIdFromPrivateKey(await generateKeyPair('Ed25519')).toString()
  const other = peerIdFromPrivateKey(await generateKeyPair('secp256k1')).toString()
  expect(peerIdFromString(ours).type).toBe('Ed25519')
  expect(() => peerIdFromString(other)).toThrow()
})
