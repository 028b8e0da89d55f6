import type { GossipSub } from '@chainsafe/libp2p-gossipsub'
import { beforeEach, describe, expect, test, vi } from 'vitest'
import { CHOKE_TOPIC } from '../../../../daemon/network/gossip/choking.ts'
import { forwardWithoutDuplicates } from '../../../../daemon/network/gossip/forwarding.ts'
import { eventually } from '../../../support/wait.ts'
import { frameOf, loneGossipsub, newPeer } from './fixture.ts'

const peers = await Promise.all([0, 1, 2, 3].map(newPeer))
const names = peers.map(String)
let node: Awaited<ReturnType<typeof loneGossipsub>>
let pubsub: GossipSub

const connect = (peer: number) => node.connect(peers[peer], 'deltas', 'other')

beforeEach(async () => {
  node = await loneGossipsub()
  pubsub = node.pubsub
  pubsub.heartbeat = async () => {}
  forwardWithoutDuplicates(pubsub, 'deltas')
  await pubsub.start()
  for (const peer of peers.keys()) await connect(peer)
})

/** Receives a one-byte message from the first sender, and once it has been forwarded, a copy from each of the others. */
async function receive(byte: number, [first, ...others]: number[], topic = 'deltas') {
  const forwarded = vi.fn()
  pubsub.score.deliverMessage = forwarded
  await node.receive(peers[first], topic, byte)
  if (topic === 'deltas') await eventually('the forwarding', () => forwarded.mock.calls.length > 0, { everyMs: 1 })
  for (const from of others) await node.receive(peers[from], topic, byte)
}
const setChoke = (peer: number, subscribe: boolean) =>
  pubsub.handleReceivedRpc(peers[peer], { subscriptions: [{ topic: CHOKE_TOPIC, subscribe }], messages: [] })
const heartbeat = () => pubsub.dispatchEvent(new CustomEvent('gossipsub:heartbeat'))

/** Takes what the node has sent, as lines such as "message 7 to 2" (message 7, sent to peer 2). */
const taken = (kind: string) =>
  node.sent
    .splice(0)
    .flatMap(({ peer: name, frame: { subscriptions, messages, control } }) => {
      const peer = names.indexOf(name)
      return [
        ...subscriptions.map(({ subscribe }) => `${subscribe ? 'choke' : 'unchoke'} ${peer}`),
        ...messages.map(({ data }) => `message ${data[0]} to ${peer}`),
        ...(control?.ihave ?? []).map(({ messageIDs }) => `ids ${messageIDs.map(id => id[0])} to ${peer}`),
      ]
    })
    .filter(line => line.includes(kind))

describe('choking: asking neighbours that send duplicates to send only message ids', () => {
  test('chokes neighbours that deliver a duplicate, but leaves two neighbours unchoked', async () => {
    await receive(7, [0, 1, 2, 3])
    heartbeat()
    expect(taken('choke')).toEqual(['choke 1', 'choke 2'])
  })

  test('does not choke a peer outside the gossip mesh, or for duplicates on a topic without choking', async () => {
    pubsub.mesh.get('deltas').delete(names[1])
    await receive(7, [0, 1])
    await receive(8, [0, 2], 'other')
    expect(taken('choke')).toEqual([])
  })

  test('unchokes a neighbour that delivers a message before any other neighbour does', async () => {
    await receive(7, [0, 1, 2])
    await receive(8, [2])
    expect(taken('unchoke')).toEqual(['unchoke 2'])
  })

  test('asks another neighbour for full messages when the one that was sending them disconnects', async () => {
    await receive(7, [0, 1, 2])
    node.disconnect(peers[0])
    heartbeat()
    expect(taken('unchoke')).toEqual(['unchoke 1'])
  })

  test('asks a neighbour again to stop sending full messages after it reconnects', async () => {
    await receive(7, [0, 1])
    node.disconnect(peers[1])
    await connect(1)
    await receive(8, [0, 1])
    expect(taken('choke')).toEqual(['choke 1', 'choke 1'])
  })
})

describe('sending to a neighbour that has choked this node (asked it for message IDs only)', () => {
  beforeEach(() => setChoke(3, true))

  test('sends the neighbour only message IDs, batched after a delay of two heartbeats', async () => {
    await receive(7, [0])
    await receive(255, [0])
    heartbeat()
    expect(taken('to')).toEqual(['message 7 to 1', 'message 7 to 2', 'message 255 to 1', 'message 255 to 2'])
    heartbeat()
    heartbeat()
    expect(taken('to')).toEqual(['ids 7,255 to 3'])
  })

  test('does not announce a message to a neighbour that has already sent or announced it', async () => {
    await receive(6, [3])
    await receive(7, [0, 3])
    await receive(8, [0])
    await receive(9, [0])
    heartbeat()
    await pubsub.handleReceivedRpc(
      peers[3],
      frameOf({ ihave: [{ topicID: 'deltas', messageIDs: [Uint8Array.of(8)] }] }),
    )
    heartbeat()
    expect(taken('to 3')).toEqual(['ids 9 to 3'])
  })

  test('sends the neighbour full messages on a topic that does not support choking', async () => {
    await receive(7, [0], 'other')
    expect(taken('to 3')).toEqual(['message 7 to 3'])
  })

  test('resumes sending full messages when the neighbour asks for them again', async () => {
    await setChoke(3, false)
    await receive(7, [0])
    expect(taken('to 3')).toEqual(['message 7 to 3'])
  })

  test('sends the neighbour full messages after it reconnects', async () => {
    node.disconnect(peers[3])
    await connect(3)
    await receive(7, [0])
    expect(taken('to 3')).toEqual(['message 7 to 3'])
  })

  test('does not cache choke and unchoke control messages', async () => {
    await receive(7, [0], CHOKE_TOPIC)
    expect(pubsub.mcache.size).toBe(0)
  })
})
