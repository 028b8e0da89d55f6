import { type GossipSub, gossipsub } from '@chainsafe/libp2p-gossipsub'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { type PeerId, StrictNoSign } from '@libp2p/interface'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { skipCrossingCopies } from '../../../../daemon/network/gossip/forwarding.ts'
import { silentLogger } from '../../../../daemon/network/libp2p/silent-logger.ts'
import { eventually } from '../../../support/wait.ts'

interface Internals {
  readonly mesh: Map<string, Set<string>>
  handleReceivedMessage(from: PeerId, message: { topic: string; data: Uint8Array }): Promise<void>
  sendRpc(peer: string, rpc: { messages: { data: Uint8Array }[] }): boolean
}

const peers = await Promise.all([0, 1, 2].map(async () => peerIdFromPrivateKey(await generateKeyPair('Ed25519'))))
let pubsub: GossipSub
let internals: Internals
/** The forwarded messages, each as [index of the receiving peer, one-byte payload]. */
let sent: [number, number][]

beforeEach(async () => {
  const privateKey = await generateKeyPair('Ed25519')
  const nothing = async (): Promise<void> => {}
  pubsub = gossipsub({ globalSignaturePolicy: StrictNoSign, msgIdFn: ({ data }) => data, heartbeatInterval: 60_000 })({
    privateKey,
    peerId: peerIdFromPrivateKey(privateKey),
    registrar: { handle: nothing, unhandle: nothing, register: nothing, unregister: nothing },
    logger: silentLogger,
  } as never) as GossipSub
  skipCrossingCopies(pubsub, 'held')
  await pubsub.start()
  internals = pubsub as unknown as Internals
  for (const topic of ['held', 'other']) internals.mesh.set(topic, new Set(peers.map(String)))
  sent = []
  internals.sendRpc = (peer, { messages }) =>
    sent.push(...messages.map(({ data }): [number, number] => [peers.map(String).indexOf(peer), data[0]!])) > 0
})
afterEach(() => pubsub.stop())

const receive = (from: number, topic: string, byte: number) =>
  internals.handleReceivedMessage(peers[from]!, { topic, data: Uint8Array.of(byte) })

test('does not forward a message to a neighbour that sent a copy during the forwarding delay', async () => {
  await receive(0, 'held', 7)
  await receive(0, 'held', 8)
  await receive(1, 'held', 7)
  await eventually('the messages to be forwarded', () => sent.length > 0)
  expect(sent).toEqual([
    [2, 7],
    [1, 8],
    [2, 8],
  ])
})

test('forwards a message that arrives after the previous batch was flushed', async () => {
  for (const byte of [7, 8]) {
    await receive(0, 'held', byte)
    await eventually(`message ${byte} to be forwarded`, () => sent.some(([, each]) => each === byte))
  }
  expect(sent).toHaveLength(4)
})

test('forwards a message immediately if its topic has no forwarding delay', async () => {
  await receive(0, 'other', 7)
  expect(sent).toEqual([
    [1, 7],
    [2, 7],
  ])
})
