import { expect, test, vi } from 'vitest'
import { textOfId } from '../../../../../daemon/network/gossip/choking.ts'
import { interceptForwarding } from '../../../../../daemon/network/libp2p/patches/index.ts'
import { frameOf, loneGossipsub, newPeer } from '../../gossip/fixture.ts'

const peers = await Promise.all([0, 1, 2].map(newPeer))
const [first, second, third] = peers.map(String)
const ID = textOfId(Uint8Array.of(7))

async function intercepted() {
  const node = await loneGossipsub()
  const hooks = { received: vi.fn(), duplicated: vi.fn(), announced: vi.fn(), removed: vi.fn() }
  const forward = interceptForwarding(node.pubsub, 'ours', hooks)
  await node.pubsub.start()
  for (const peer of peers) await node.connect(peer, 'ours', 'other')
  const recipients = () => node.sent.filter(({ frame }) => frame.messages.length > 0).map(({ peer }) => peer)
  return { ...node, hooks, forward, recipients }
}

test('a message goes to the hook, and is forwarded only on request and not to the excepted peers', async () => {
  const { receive, hooks, forward, recipients } = await intercepted()
  await receive(peers[0], 'ours', 7)
  expect(hooks.received.mock.calls).toEqual([[ID, { topic: 'ours', data: Uint8Array.of(7) }, first]])
  expect(recipients()).toEqual([])
  forward(...hooks.received.mock.calls[0], new Set([second]))
  expect(recipients()).toEqual([third])
})

test('the messages and duplicates of other topics are left to gossipsub', async () => {
  const { receive, hooks, recipients } = await intercepted()
  for (const peer of peers) await receive(peer, 'other', 7)
  expect(recipients()).toEqual([second, third])
  expect([hooks.received.mock.calls, hooks.duplicated.mock.calls]).toEqual([[], []])
})

test('the hooks are told of duplicates, announcements and lost peers', async () => {
  const { pubsub, receive, disconnect, hooks } = await intercepted()
  const ihave = [{ topicID: 'ours', messageIDs: [Uint8Array.of(8)] }]
  for (const peer of peers.slice(0, 2)) await receive(peer, 'ours', 7)
  await pubsub.handleReceivedRpc(peers[2], frameOf({ ihave }))
  disconnect(peers[0])
  expect(hooks.duplicated.mock.calls).toEqual([[ID, second]])
  expect(hooks.announced.mock.calls).toEqual([[third, ihave]])
  expect(hooks.removed.mock.calls).toEqual([[first]])
  expect(pubsub.getPeers()).toHaveLength(2)
})
