import { expect, test } from 'vitest'
import { type ChunkRef, millis, type NodeId, seededRandom, sha256 } from '../../../protocol/index.ts'
import { createSwarm, type SwarmEffect, type SwarmInput } from '../../../rollout/index.ts'
import { someChunks } from '../../sim/swarm-world.ts'

// One downloader whose link carries far less than its peers could send: what they send at once shares it, byte by byte.

const TICK = 50
/** What a sender is given leave for at a time, and is heard with. Bytes. */
const INDEX_PART_BYTES = 1_400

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
  /** What each peer has put on the link, and what of the first has not come yet. */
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
        return // too late: it is on its way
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
      if (first!.left % INDEX_PART_BYTES < bytes) feed({ type: 'heard', peer })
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

test('a link of 10 KB/s gets there with five peers of which each could fill it, none of them given up and nothing sent twice', () => {
  for (const seed of [1, 2, 3]) {
    const { took, ideal, sent, mostWaiting, dropped } = fetchOver({ rate: 10, peers: 5, lengths: EVEN, seed })
    expect(dropped).toEqual([])
    expect(took / ideal).toBeLessThan(1.1)
    expect(sent).toBeLessThan(1.1)
    // One chunk each of three of the five.
    expect(mostWaiting).toBeLessThanOrEqual(3 * 64 * 1024)
  }
})

test('a long chunk that shares such a link with others is not asked for a second time when the short ones are there', () => {
  const lengths = [20_000, 30_000, 40_000, 50_000, 180_000, 200_000]
  for (let seed = 1; seed <= 10; seed++)
    expect(fetchOver({ rate: 10, peers: 4, lengths, seed }).sent, `seed ${seed}`).toBeLessThan(1.1)
})

test('what a sender of 1 KB/s was asked for comes from another, over a link of 100', () => {
  for (const seed of [1, 2, 3]) {
    const { took, ideal } = fetchOver({ rate: 100, peers: 3, crawling: 0, lengths: EVEN, seed })
    expect(took / ideal).toBeLessThan(2)
  }
})

test('peers that take requests and never answer hold nothing up for long, though they are more than those that do', () => {
  for (const seed of [1, 2, 3]) {
    const { took, ideal, dropped } = fetchOver({ rate: 10, peers: 5, mute: 3, lengths: EVEN, seed })
    expect(new Set(dropped)).toEqual(new Set(['peer 0', 'peer 1', 'peer 2']))
    expect(took / ideal).toBeLessThan(1.3)
  }
})

test('while the first chunk trickles in from one peer, two more are asked: it may be that peer and not the link', () => {
  const chunks = someChunks(1, 2 ** 24).map(({ digest }) => ({ digest, length: 64 * 1024 }))
  const swarm = createSwarm({ self: 'self' as NodeId, chunks, have: () => false, random: seededRandom(1) })
  const peers = ['a', 'b', 'c', 'd', 'e'] as NodeId[]
  for (const [at, peer] of peers.entries())
    swarm.step(millis(100 * at), { type: 'peer', peer, has: new Uint8Array(99).fill(0xff) })
  expect(peers.map(peer => swarm.asked(peer).chunks)).toEqual([1, 1, 1, 0, 0])
})

test('what trickles in for ever is asked of a peer that has shown nothing yet, after a minute and a half at most', () => {
  const chunks = [{ digest: sha256(Buffer.from('long')), length: 256 * 1024 }]
  const swarm = createSwarm({ self: 'self' as NodeId, chunks, have: () => false, random: seededRandom(1) })
  const [crawling, late] = ['a', 'b'] as [NodeId, NodeId]
  for (const peer of [crawling, late]) swarm.step(millis(0), { type: 'peer', peer, has: Uint8Array.of(1) })
  let seconds = 0
  while (swarm.asked(late).chunks === 0 && seconds < 600)
    swarm.step(millis(1_000 * ++seconds), { type: 'heard', peer: crawling }, { type: 'wake' })
  expect(seconds).toBe(91)
})
