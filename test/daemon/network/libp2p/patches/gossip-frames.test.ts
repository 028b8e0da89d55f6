import { expect, test } from 'vitest'
import { recentMessageIds, sendFrame } from '../../../../../daemon/network/libp2p/patches/index.ts'
import { loneGossipsub, newPeer } from '../../gossip/fixture.ts'

test('a frame goes to the chosen peer alone, and nowhere if that peer has no stream', async () => {
  const { pubsub, connect, sent } = await loneGossipsub()
  const [chosen, other, stranger] = await Promise.all([0, 1, 2].map(newPeer))
  await pubsub.start()
  for (const peer of [chosen, other]) await connect(peer)
  const frame = { subscriptions: [{ topic: 'topic', subscribe: true }], messages: [] }
  for (const peer of [chosen, stranger]) sendFrame(pubsub, String(peer), frame)
  expect(sent).toEqual([{ peer: String(chosen), frame }])
})

test("a topic's message ids are listed for three heartbeats", async () => {
  const { pubsub } = await loneGossipsub()
  await pubsub.start()
  await pubsub.publish('topic', Uint8Array.of(7))
  await pubsub.publish('other', Uint8Array.of(8))
  for (const _ of [1, 2, 3]) {
    expect(recentMessageIds(pubsub, 'topic')).toEqual([Uint8Array.of(7)])
    await pubsub.heartbeat()
  }
  expect(recentMessageIds(pubsub, 'topic')).toEqual([])
})
