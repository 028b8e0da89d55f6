import { noise } from '@chainsafe/libp2p-noise'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { pushable } from 'it-pushable'
import { expect, test, vi } from 'vitest'
import { interceptEncryption } from '../../../../../daemon/network/libp2p/patches/index.ts'
import { silentLogger } from '../../../../../daemon/network/libp2p/silent-logger.ts'
import { bytes, text } from '../../support.ts'

type Encrypt = Parameters<typeof interceptEncryption>[1]

/** Runs a handshake in memory, and returns the connections that were passed to Noise and those that it returned. */
async function handshake(encrypt: Encrypt) {
  const queues = [pushable(), pushable()]
  const raw = queues.map((source, at) => ({
    source,
    timeline: {},
    async sink(pieces) {
      for await (const piece of pieces) queues[1 - at]!.push(piece)
    },
  }))
  const secured = ['secureOutbound', 'secureInbound'].map(async (method, at) => {
    const privateKey = await generateKeyPair('Ed25519')
    const upgrader = { getStreamMuxers: () => new Map() }
    const components = { logger: silentLogger, privateKey, peerId: peerIdFromPrivateKey(privateKey), upgrader }
    return (await interceptEncryption(noise()(components as never), encrypt)[method](raw[at])).conn
  })
  return { raw, secured: await Promise.all(secured) }
}

test('Noise hands over the raw connection and the session keys, and uses the streams that it gets back', async () => {
  const plaintext = { source: pushable(), async sink() {} }
  const encrypt = vi.fn<Encrypt>(async () => plaintext)
  const { raw, secured } = await handshake(encrypt)
  const [ours, theirs] = raw.map(each => encrypt.mock.calls.find(([connection]) => connection === each)![1])
  const sealed = ours!.encrypt(bytes('hello')).subarray()
  expect(sealed).toHaveLength(5 + 16)
  expect(text(theirs!.decrypt(sealed, new Uint8Array(5)).subarray())).toBe('hello')
  expect(secured).toMatchObject([plaintext, plaintext])
})

test('Noise encrypts a connection that is left to it', async () => {
  const [ours, theirs] = (await handshake(() => undefined)).secured
  await ours.sink([bytes('hello')])
  expect(text((await theirs.source.next()).value.subarray())).toBe('hello')
})
