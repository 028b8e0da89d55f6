import { RPC } from '@chainsafe/libp2p-gossipsub/message'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import type { Sessions } from '../../../../daemon/network/admission/sessions.ts'
import { CHOKE_TOPIC } from '../../../../daemon/network/gossip/choking.ts'
import { createGossip, topicName } from '../../../../daemon/network/gossip/gossip.ts'
import { DECODE_LIMITS } from '../../../../daemon/network/gossip/limits.ts'
import { createNode, type Libp2pNode } from '../../../../daemon/network/libp2p/node.ts'
import { LIMITS } from '../../../../protocol/index.ts'
import { generateKeyPair, quiet } from '../support.ts'

interface Reader {
  pipePeerReadStream(peer: unknown, frames: Iterable<Uint8Array>): Promise<void>
  handleReceivedRpc(peer: unknown, rpc: RPC): Promise<void>
  forwardMessage(id: string, message: RPC.Message): void
  getScore(peer: string): number
  readonly score: { addPeer(peer: string): void; readonly scoreCache: Map<string, unknown> }
  readonly backoff: Map<string, Map<string, number>>
  readonly topics: Map<string, unknown>
}
const made = vi.hoisted(() => ({ reader: undefined as unknown }))
// The daemon does not expose its gossipsub instance, so capture the instance by mocking a function that receives it.
vi.mock('../../../../daemon/network/gossip/latecomers.ts', () => ({
  announceToNewMeshPeers() {},
  announceToNewSubscribers(pubsub: unknown) {
    made.reader = pubsub
  },
}))

let node: Libp2pNode
let gossip: Awaited<ReturnType<typeof createGossip>>
beforeEach(async () => {
  node = await createNode({ key: generateKeyPair(), lanOnly: false }, () => {})
  const sessions = { handle: async () => {} } as unknown as Sessions
  gossip = await createGossip(node, sessions, 'fleet', () => 'accept', quiet)
})
afterEach(async () => {
  await gossip.stop()
  await node.libp2p.stop()
})

/** Feeds the frames to the daemon's gossipsub, and returns how many its decoder accepts. */
async function accepted(...frames: Uint8Array[]): Promise<number> {
  const reader = made.reader as Reader
  const handle = vi.fn(async () => {})
  reader.handleReceivedRpc = handle
  await reader.pipePeerReadStream(node.libp2p.peerId, frames)
  return handle.mock.calls.length
}

const times = <T>(count: number, item: T): T[] => new Array(count).fill(item)
const control = (parts: Partial<RPC.ControlMessage>) =>
  RPC.encode({ control: { ihave: [], iwant: [], graft: [], prune: [], idontwant: [], ...parts } })
/** Splits `count` message ids over two lists, so that only their total can exceed the limit. */
const ids = (count: number) => [count - 1, 1].map(some => ({ messageIDs: times(some, Uint8Array.of(1)) }))

const FRAMES: Record<keyof typeof DECODE_LIMITS, (count: number) => Uint8Array> = {
  maxSubscriptions: count => RPC.encode({ subscriptions: times(count, { topic: 't', subscribe: true }) }),
  maxMessages: count => RPC.encode({ messages: times(count, { topic: 't' }) }),
  maxIhaveMessageIDs: count => control({ ihave: ids(count) }),
  maxIwantMessageIDs: count => control({ iwant: ids(count) }),
  maxIdontwantMessageIDs: count => control({ idontwant: ids(count) }),
  maxControlMessages: count => control({ graft: times(count - 4, {}), ihave: ids(2), iwant: ids(2) }),
  maxPeerInfos: count => control({ prune: [{ peers: times(count, { peerID: Uint8Array.of(1) }) }] }),
}

test.each(Object.entries(DECODE_LIMITS))(
  'drops a gossip frame that exceeds the %s limit of %i',
  async (name, limit) => {
    const frameOf = FRAMES[name as keyof typeof FRAMES]
    expect(await accepted(frameOf(limit + 1))).toBe(0)
    expect(await accepted(frameOf(limit), frameOf(limit))).toBe(2)
  },
)

test('a gossip frame cannot bypass the control message limit by repeating its control field', async () => {
  const full = FRAMES.maxControlMessages(DECODE_LIMITS.maxControlMessages)
  expect(await accepted(Buffer.concat([full, full]))).toBe(0)
})

const TOPIC = topicName('fleet', 'events')
const PADDING = new Uint8Array(4 * LIMITS.gossip)
const LAST = Uint8Array.of(255)
const frameWith = (message: Partial<RPC.Message>) =>
  RPC.encode({ messages: [{ topic: TOPIC, data: Uint8Array.of(1), ...message }] })

/** Has gossipsub handle a neighbour's frame, and returns the messages that it forwards. */
async function forwardedOf(frame: Uint8Array): Promise<RPC.Message[]> {
  const reader = made.reader as Reader
  const forwarded: RPC.Message[] = []
  reader.forwardMessage = (_id, message) => void forwarded.push(message)
  reader.score.addPeer(node.libp2p.peerId.toString())
  // Messages are verified in order, so the frame has been handled once a later message is forwarded.
  await reader.pipePeerReadStream(node.libp2p.peerId, [frame, frameWith({ data: LAST })])
  await vi.waitFor(() => expect(forwarded.at(-1)?.data?.[0]).toBe(LAST[0]))
  return forwarded.slice(0, -1)
}

function senderScore(): number {
  const reader = made.reader as Reader
  reader.score.scoreCache.clear()
  return reader.getScore(node.libp2p.peerId.toString())
}

test('forwards a message without its key, and does not blame an older daemon for relaying the key', async () => {
  const forwarded = await forwardedOf(frameWith({ key: PADDING }))
  expect(forwarded.map(message => RPC.Message.encode(message).length)).toEqual([
    RPC.Message.encode({ topic: TOPIC, data: Uint8Array.of(1) }).length,
  ])
  expect(senderScore()).toBe(0)
})

test('a cached message does not keep the rest of its frame in memory', async () => {
  const other = frameWith({ topic: 'other', data: PADDING })
  const [message] = await forwardedOf(Buffer.concat([frameWith({}), other]))
  expect(message!.data!.buffer.byteLength).toBeLessThan(LIMITS.gossip)
})

test.each(['from', 'seqno', 'signature', 'data'])('penalizes a padded %s, and forwards nothing', async field => {
  expect(await forwardedOf(frameWith({ [field]: PADDING }))).toEqual([])
  expect(senderScore()).toBeLessThan(0)
})

test('penalizes a message on the choke topic, which carries none', async () => {
  expect(await forwardedOf(frameWith({ topic: CHOKE_TOPIC }))).toEqual([])
  expect(senderScore()).toBeLessThan(0)
})

test('neither stores nor forwards an unknown topic', async () => {
  const topic = 't'.repeat(LIMITS.gossip)
  const parts = { topicID: topic, peers: [], messageIDs: [] }
  const frame = Buffer.concat([
    RPC.encode({ subscriptions: [{ topic, subscribe: true }] }),
    frameWith({ topic }),
    control({ graft: [parts], prune: [parts], ihave: [parts] }),
  ])
  expect(await forwardedOf(frame)).toEqual([])
  const { topics, backoff } = made.reader as Reader
  expect([topics.size, backoff.size]).toEqual([0, 0])
})

test.each(['ihave', 'iwant', 'idontwant'])('drops a frame whose %s has an id longer than a hash', async kind => {
  const frameOf = (bytes: number) => control({ [kind]: [{ messageIDs: [new Uint8Array(bytes)] }] })
  expect(await accepted(frameOf(33))).toBe(0)
  expect(await accepted(frameOf(32))).toBe(1)
})

test.each([
  [10, 10],
  [2 ** 40, 60],
])('a PRUNE that asks for a backoff of %i s gets %i s', async (backoff, seconds) => {
  const before = Date.now()
  await forwardedOf(control({ prune: [{ topicID: TOPIC, peers: [], backoff }] }))
  const [until] = (made.reader as Reader).backoff.get(TOPIC)!.values()
  expect(until).toBeGreaterThanOrEqual(before + seconds * 1000)
  expect(until).toBeLessThanOrEqual(Date.now() + seconds * 1000)
})
