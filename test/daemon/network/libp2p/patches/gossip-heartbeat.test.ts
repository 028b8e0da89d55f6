import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { interceptHeartbeat, sendFrame } from '../../../../../daemon/network/libp2p/patches/index.ts'
import { frameOf, loneGossipsub, newPeer } from '../../gossip/fixture.ts'

const peer = await newPeer()
beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

async function intercepted() {
  const node = await loneGossipsub({ seenTTL: 5_000 })
  const hooks = { due: vi.fn(), active: vi.fn() }
  const heartbeat = interceptHeartbeat(node.pubsub, hooks)
  await node.pubsub.start()
  return { ...node, hooks, heartbeat }
}

test('gossipsub has no timer left once a heartbeat is due, until it is run', async () => {
  const { pubsub, hooks, heartbeat } = await intercepted()
  const [beaten, decayed] = [vi.fn(), vi.spyOn(pubsub.score, 'refreshScores')]
  pubsub.addEventListener('gossipsub:heartbeat', beaten)
  const counts = () => [hooks.due, beaten, decayed].map(({ mock }) => mock.calls.length)
  await vi.advanceTimersByTimeAsync(10_350)
  expect([counts(), vi.getTimerCount()]).toEqual([[1, 0, 0], 0])
  const waitMs = heartbeat.untilNextMs()
  heartbeat.beat()
  await vi.advanceTimersByTimeAsync(waitMs - 1)
  expect(counts()).toEqual([1, 1, 1])
  await vi.advanceTimersByTimeAsync(1)
  expect(counts()).toEqual([2, 1, 1])
})

test('a new peer, a lost peer, a publication and a frame in either direction count as activity', async () => {
  vi.useRealTimers()
  const { pubsub, connect, disconnect, hooks } = await intercepted()
  for (const act of [
    () => connect(peer),
    () => sendFrame(pubsub, String(peer), frameOf({})),
    () => pubsub.handleReceivedRpc(peer, frameOf({})),
    () => pubsub.publish('topic', Uint8Array.of(1)),
    () => disconnect(peer),
  ]) {
    hooks.active.mockClear()
    await act()
    expect(hooks.active, String(act)).toHaveBeenCalled()
  }
})

test('a PRUNE starts a backoff', async () => {
  const { pubsub, heartbeat } = await intercepted()
  pubsub.subscribe('topic')
  expect(heartbeat.hasBackoffs()).toBe(false)
  await pubsub.handleReceivedRpc(peer, frameOf({ prune: [{ topicID: 'topic', peers: [] }] }))
  expect(heartbeat.hasBackoffs()).toBe(true)
})

test('a seen message that has expired is forgotten only when the cache is pruned', async () => {
  const { pubsub, heartbeat } = await intercepted()
  const publish = () => pubsub.publish('topic', Uint8Array.of(1))
  await publish()
  await vi.advanceTimersByTimeAsync(6_000)
  await expect(publish()).rejects.toThrow('Duplicate')
  heartbeat.pruneSeen()
  await expect(publish()).resolves.toBeDefined()
})
