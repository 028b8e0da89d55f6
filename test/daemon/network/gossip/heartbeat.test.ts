import { type GossipSub, gossipsub } from '@chainsafe/libp2p-gossipsub'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { StrictNoSign } from '@libp2p/interface'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { multiaddr } from '@multiformats/multiaddr'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { restWhileQuiet } from '../../../../daemon/network/gossip/heartbeat.ts'
import { silentLogger } from '../../../../daemon/network/libp2p/silent-logger.ts'

let pubsub: GossipSub
let beats = 0

beforeEach(async () => {
  vi.useFakeTimers()
  const privateKey = await generateKeyPair('Ed25519')
  const nothing = async (): Promise<void> => {}
  pubsub = gossipsub({ globalSignaturePolicy: StrictNoSign, allowPublishToZeroTopicPeers: true, seenTTL: 20_000 })({
    privateKey,
    peerId: peerIdFromPrivateKey(privateKey),
    registrar: { handle: nothing, unhandle: nothing, register: nothing, unregister: nothing },
    logger: silentLogger,
  } as never) as GossipSub
  pubsub.addEventListener('gossipsub:heartbeat', () => beats++)
  restWhileQuiet(pubsub)
  await pubsub.start()
  await vi.advanceTimersByTimeAsync(10_000)
})
afterEach(async () => {
  await pubsub.stop()
  vi.useRealTimers()
})

async function beatsIn(seconds: number): Promise<number> {
  beats = 0
  await vi.advanceTimersByTimeAsync(seconds * 1_000)
  return beats
}

test('runs one heartbeat a minute while idle, and none after stop', async () => {
  expect(await beatsIn(300)).toBe(5)
  await pubsub.stop()
  expect(await beatsIn(300)).toBe(0)
})

test('resumes heartbeats within a second of a publish, and continues while the message is cached', async () => {
  await pubsub.publish('topic', Uint8Array.of(1))
  expect(await beatsIn(1)).toBe(1)
  expect(await beatsIn(30)).toBe(pubsub.opts.mcacheLength - 1)
})

test('expires entries in the cache of seen messages on time, even while idle', async () => {
  await pubsub.publish('topic', Uint8Array.of(1))
  await expect(pubsub.publish('topic', Uint8Array.of(1))).rejects.toThrow('Duplicate')
  await beatsIn(21)
  await expect(pubsub.publish('topic', Uint8Array.of(1))).resolves.toBeDefined()
})

test("keeps heartbeats running until a peer's penalty has decayed", async () => {
  const peer = peerIdFromPrivateKey(await generateKeyPair('Ed25519'))
  const internals = pubsub as unknown as { addPeer(...args: unknown[]): void }
  internals.addPeer(peer, 'inbound', multiaddr('/ip4/127.0.0.1/tcp/1'))
  pubsub.score.addPenalty(peer.toString(), 1e9, 'broken_promise' as never)
  expect(await beatsIn(10)).toBe(10)
  expect(pubsub.getScore(peer.toString())).toBeLessThan(0)
  await beatsIn(15)
  expect(pubsub.getScore(peer.toString())).toBe(0)
  expect(await beatsIn(10)).toBe(0)
})
