import { expect, test } from 'vitest'
import { type ChunkRef, millis, type NodeId, seededRandom, sha256 } from '../../../protocol/index.ts'
import { createSwarm, type SwarmEffect, type SwarmInput } from '../../../rollout/index.ts'
import { someChunks } from '../../sim/swarm-world.ts'

// Simulates one downloader whose link is the bottleneck. Concurrent senders share that link's bandwidth.

const TICK = 50
/** The granularity of send credit and progress reports, in bytes. */
const CREDIT_STEP_BYTES = 1_400

function fetchOver(link: {
  rate: number
  peers: number
  mute?: number
  crawling?: number
  lengths: readonly number[]
  seed: number
}) {
  const chunks = link.lengths.map(
    (length, index): ChunkRef => ({ digest: sha256(Buffer.from(`chunk ${index}`)), length }),
  )
  const has = new Uint8Array(Math.ceil(chunks.length / 8)).fill(0xff)
  const have = new Set<number>()
  const swarm = createSwarm({
    self: 'self' as NodeId,
    chunks,
    have: index => have.has(index),
    random: seededRandom(link.seed),
  })
  /** Each peer's chunks in flight, with their remaining bytes. */
  const sending = new Map<NodeId, { index: number; left: number }[]>()
  const dropped: NodeId[] = []
  let [now, wakeAt, received, mostWaiting, done] = [0, 0, 0, 0, false]

  const feed = (input: SwarmInput): void => {
    for (const effect of swarm.step(millis(now), input)) perform(effect)
  }
  const perform = (effect: SwarmEffect): void => {
    switch (effect.type) {
      case 'request': {
        if (Number(effect.peer.slice('peer '.length)) < (link.mute ?? 0)) return
        const queue = sending.get(effect.peer) ?? []
        for (const index of effect.indexes) queue.push({ index, left: chunks[index]!.length })
        sending.set(effect.peer, queue)
        return
      }
      case 'drop':
        dropped.push(effect.peer)
        sending.delete(effect.peer)
        return
      case 'wakeAt':
        wakeAt = effect.at
        return
      case 'done':
        done = true
        return
      case 'cancel':
        return // already in flight
      default:
        throw new Error(`unexpected ${effect.type}`)
    }
  }
  for (let peer = 0; peer < link.peers; peer++) feed({ type: 'peer', peer: `peer ${peer}` as NodeId, has })
  for (; !done && now < 3_600_000; now += TICK) {
    const active = [...sending].filter(([, queue]) => queue.length > 0)
    for (const [peer, queue] of active) {
      const bytes = peer === `peer ${link.crawling}` ? TICK : (link.rate * TICK) / active.length
      received += bytes
      const [first] = queue
      first!.left -= bytes
      if (first!.left % CREDIT_STEP_BYTES < bytes) feed({ type: 'heard', peer })
      if (first!.left > 0) continue
      queue.shift()
      have.add(first!.index)
      feed({ type: 'chunk', peer, index: first!.index, good: true })
    }
    mostWaiting = Math.max(
      mostWaiting,
      [...sending.values()].flat().reduce((sum, { left }) => sum + left, 0),
    )
    if (now >= wakeAt) feed({ type: 'wake' })
  }
  const size = link.lengths.reduce((sum, length) => sum + length)
  return { took: now, ideal: size / link.rate, sent: received / size, mostWaiting, dropped }
}

const EVEN = Array.from({ length: 20 }, () => 64 * 1024)

test('saturates a 10 KB/s link from five peers with no dropped peers and under 10% overhead', () => {
  for (const seed of [1, 2, 3]) {
    const { took, ideal, sent, mostWaiting, dropped } = fetchOver({ rate: 10, peers: 5, lengths: EVEN, seed })
    expect(dropped).toEqual([])
    expect(took / ideal).toBeLessThan(1.1)
    expect(sent).toBeLessThan(1.1)
    // At most three chunks are in flight: one from each of three peers.
    expect(mostWaiting).toBeLessThanOrEqual(3 * 64 * 1024)
  }
})

test('does not request a large chunk again while it is arriving over a slow link', () => {
  const lengths = [20_000, 30_000, 40_000, 50_000, 180_000, 200_000]
  for (let seed = 1; seed <= 10; seed++)
    expect(fetchOver({ rate: 10, peers: 4, lengths, seed }).sent, `seed ${seed}`).toBeLessThan(1.1)
})

test('moves requests from a 1 KB/s sender to faster peers', () => {
  for (const seed of [1, 2, 3]) {
    const { took, ideal } = fetchOver({ rate: 100, peers: 3, crawling: 0, lengths: EVEN, seed })
    expect(took / ideal).toBeLessThan(2)
  }
})

test('drops unresponsive peers with little delay, even if they are the majority', () => {
  for (const seed of [1, 2, 3]) {
    const { took, ideal, dropped } = fetchOver({ rate: 10, peers: 5, mute: 3, lengths: EVEN, seed })
    expect(new Set(dropped)).toEqual(new Set(['peer 0', 'peer 1', 'peer 2']))
    expect(took / ideal).toBeLessThan(1.3)
  }
})

test('requests one chunk each from only three peers while no chunk has arrived yet', () => {
  const chunks = someChunks(1, 2 ** 24).map(({ digest }) => ({ digest, length: 64 * 1024 }))
  const swarm = createSwarm({ self: 'self' as NodeId, chunks, have: () => false, random: seededRandom(1) })
  const peers = ['a', 'b', 'c', 'd', 'e'] as NodeId[]
  for (const [at, peer] of peers.entries())
    swarm.step(millis(100 * at), { type: 'peer', peer, has: new Uint8Array(99).fill(0xff) })
  expect(peers.map(peer => swarm.asked(peer).chunks)).toEqual([1, 1, 1, 0, 0])
})

test('requests a very slow chunk from another peer after 90 seconds', () => {
  const chunks = [{ digest: sha256(Buffer.from('long')), length: 256 * 1024 }]
  const swarm = createSwarm({ self: 'self' as NodeId, chunks, have: () => false, random: seededRandom(1) })
  const [crawling, late] = ['a', 'b'] as [NodeId, NodeId]
  for (const peer of [crawling, late]) swarm.step(millis(0), { type: 'peer', peer, has: Uint8Array.of(1) })
  let seconds = 0
  while (swarm.asked(late).chunks === 0 && seconds < 600)
    swarm.step(millis(1_000 * ++seconds), { type: 'heard', peer: crawling }, { type: 'wake' })
  expect(seconds).toBe(91)
})
