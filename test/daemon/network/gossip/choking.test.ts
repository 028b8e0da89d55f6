import { type GossipSub, gossipsub } from '@chainsafe/libp2p-gossipsub'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { StrictNoSign } from '@libp2p/interface'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { CHOKE_TOPIC, chokeRedundantPeers } from '../../../../daemon/network/gossip/choking.ts'
import { silentLogger } from '../../../../daemon/network/libp2p/silent-logger.ts'

const peers = await Promise.all([0, 1, 2, 3].map(async () => peerIdFromPrivateKey(await generateKeyPair('Ed25519'))))
const names = peers.map(String)
let pubsub: GossipSub
/**
 * A log of what the node has sent, such as "message 7 to 2" (message 7, sent to peer 2). Each message is a single byte,
 * which also serves as its id.
 */
let sent: string[]

function connect(peer: number) {
  pubsub.addPeer(peers[peer], 'outbound', { tuples: () => [], stringTuples: () => [], getComponents: () => [] })
  pubsub.streamsOutbound.set(names[peer], { close: async () => {} })
  for (const topic of ['deltas', 'other']) pubsub.mesh.get(topic).add(names[peer])
}

beforeEach(async () => {
  const privateKey = await generateKeyPair('Ed25519')
  const nothing = async () => {}
  pubsub = gossipsub({ globalSignaturePolicy: StrictNoSign, msgIdFn: ({ data }) => data })({
    privateKey,
    peerId: peerIdFromPrivateKey(privateKey),
    registrar: { handle: nothing, unhandle: nothing, register: nothing, unregister: nothing },
    logger: silentLogger,
  } as never) as GossipSub
  pubsub.runHeartbeat = nothing
  chokeRedundantPeers(pubsub, 'deltas')
  await pubsub.start()
  for (const topic of ['deltas', 'other']) pubsub.mesh.set(topic, new Set())
  for (const peer of peers.keys()) connect(peer)
  sent = []
  pubsub.sendRpc = (name, { subscriptions, messages, control }) => {
    const peer = names.indexOf(name)
    for (const { subscribe } of subscriptions) sent.push(`${subscribe ? 'choke' : 'unchoke'} ${peer}`)
    for (const { data } of messages) sent.push(`message ${data[0]} to ${peer}`)
    for (const { messageIDs } of control?.ihave ?? []) sent.push(`ids ${messageIDs.map(id => id[0])} to ${peer}`)
    return true
  }
})
afterEach(() => pubsub.stop())

async function receive(byte: number, senders: number[], topic = 'deltas') {
  for (const from of senders) await pubsub.handleReceivedMessage(peers[from], { topic, data: Uint8Array.of(byte) })
}
const heartbeat = () => pubsub.dispatchEvent(new CustomEvent('gossipsub:heartbeat'))
const taken = (kind: string) => sent.splice(0).filter(line => line.includes(kind))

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
    pubsub.removePeer(peers[0])
    heartbeat()
    expect(taken('unchoke')).toEqual(['unchoke 1'])
  })

  test('asks a neighbour again to stop sending full messages after it reconnects', async () => {
    await receive(7, [0, 1])
    pubsub.removePeer(peers[1])
    connect(1)
    await receive(8, [0, 1])
    expect(taken('choke')).toEqual(['choke 1', 'choke 1'])
  })
})

describe('sending to a neighbour that has choked this node (asked it for message IDs only)', () => {
  beforeEach(() => pubsub.handleReceivedSubscription(peers[3], CHOKE_TOPIC, true))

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
    pubsub.handleIHave(names[3], [{ topicID: 'deltas', messageIDs: [Uint8Array.of(8)] }])
    heartbeat()
    expect(taken('to 3')).toEqual(['ids 9 to 3'])
  })

  test('sends the neighbour full messages on a topic that does not support choking', async () => {
    await receive(7, [0], 'other')
    expect(taken('to 3')).toEqual(['message 7 to 3'])
  })

  test('resumes sending full messages when the neighbour asks for them again', async () => {
    pubsub.handleReceivedSubscription(peers[3], CHOKE_TOPIC, false)
    await receive(7, [0])
    expect(taken('to 3')).toEqual(['message 7 to 3'])
  })

  test('does not cache choke and unchoke control messages', async () => {
    await receive(7, [0], CHOKE_TOPIC)
    expect(pubsub.mcache.size).toBe(0)
  })
})
