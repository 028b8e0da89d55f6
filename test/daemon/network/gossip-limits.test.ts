import { RPC } from '@chainsafe/libp2p-gossipsub/message'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { createGossip } from '../../../daemon/network/gossip.ts'
import { DECODE_LIMITS } from '../../../daemon/network/gossip-limits.ts'
import { createNode, type Libp2pNode } from '../../../daemon/network/node.ts'
import type { Sessions } from '../../../daemon/network/sessions.ts'
import { generateKeyPair, quiet } from './support.ts'

interface Reader {
  pipePeerReadStream(peer: unknown, frames: Iterable<Uint8Array>): Promise<void>
  handleReceivedRpc(peer: unknown, rpc: RPC): Promise<void>
}
const made = vi.hoisted(() => ({ reader: undefined as unknown }))
// The daemon does not expose its gossipsub instance, so capture the instance by mocking a function that receives it.
vi.mock('../../../daemon/network/latecomers.ts', () => ({
  announceToNewMeshPeers() {},
  announceToNewSubscribers(pubsub: unknown) {
    made.reader = pubsub
  },
}))

let node: Libp2pNode
let gossip: Awaited<ReturnType<typeof createGossip>>
beforeAll(async () => {
  node = await createNode({ key: generateKeyPair(), lanOnly: false }, () => {})
  const sessions = { handle: async () => {} } as unknown as Sessions
  gossip = await createGossip(node, sessions, 'fleet', () => 'accept', quiet)
})
afterAll(async () => {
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
