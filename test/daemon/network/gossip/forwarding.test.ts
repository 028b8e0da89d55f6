import { beforeEach, expect, test } from 'vitest'
import { CHOKE_TOPIC } from '../../../../daemon/network/gossip/choking.ts'
import { forwardWithoutDuplicates } from '../../../../daemon/network/gossip/forwarding.ts'
import { eventually } from '../../../support/wait.ts'
import { loneGossipsub, newPeer } from './fixture.ts'

const peers = await Promise.all([0, 1, 2].map(newPeer))
let node: Awaited<ReturnType<typeof loneGossipsub>>

beforeEach(async () => {
  node = await loneGossipsub()
  forwardWithoutDuplicates(node.pubsub, 'held')
  node.pubsub.heartbeat = async () => {}
  await node.pubsub.start()
  for (const peer of peers) await node.connect(peer, 'held', 'other')
})

const receive = (from: number, topic: string, byte: number) => node.receive(peers[from]!, topic, byte)
/** The forwarded messages, each as [index of the receiving peer, one-byte payload]. */
const sent = () =>
  node.sent.flatMap(({ peer, frame }) => frame.messages.map(({ data }) => [peers.map(String).indexOf(peer), data![0]]))

test('does not forward a message to a neighbour that sent a copy during the forwarding delay', async () => {
  await receive(0, 'held', 7)
  await receive(0, 'held', 8)
  await receive(1, 'held', 7)
  await eventually('the messages to be forwarded', () => sent().length > 0)
  expect(sent()).toEqual([
    [2, 7],
    [1, 8],
    [2, 8],
  ])
})

test('forwards a message that arrives after the previous batch was flushed', async () => {
  for (const byte of [7, 8]) {
    await receive(0, 'held', byte)
    await eventually(`message ${byte} to be forwarded`, () => sent().some(([, each]) => each === byte))
  }
  expect(sent()).toHaveLength(4)
})

test('forwards a message immediately if its topic has no forwarding delay', async () => {
  await receive(0, 'other', 7)
  expect(sent()).toEqual([
    [1, 7],
    [2, 7],
  ])
})

test('does not even announce a message to a choking neighbour that sent a copy during the delay', async () => {
  const subscriptions = [{ topic: CHOKE_TOPIC, subscribe: true }]
  await node.pubsub.handleReceivedRpc(peers[1]!, { subscriptions, messages: [] })
  await receive(0, 'held', 7)
  await receive(0, 'held', 8)
  await receive(1, 'held', 7)
  await eventually('the messages to be forwarded', () => sent().length > 0)
  for (const _ of [1, 2]) node.pubsub.dispatchEvent(new CustomEvent('gossipsub:heartbeat'))
  const announced = node.sent.flatMap(({ frame }) => frame.control?.ihave ?? [])
  expect(announced.flatMap(({ messageIDs }) => messageIDs.map(id => id[0]))).toEqual([8])
})
