import { describe, expect, test } from 'vitest'
import { runSwarm, someChunks } from './swarm-world.ts'

/** 32 Mbit/s. Bytes per millisecond. */
const RATE = 4_000

test.each([
  { receivers: 4, mib: 64 },
  { receivers: 8, mib: 64 },
  { receivers: 16, mib: 32 },
])(
  '$mib MiB reach $receivers receivers in little more than the physical limit, and the seed sends little more than once',
  ({ receivers, mib }) => {
    const size = mib * 2 ** 20
    const chunks = someChunks(receivers, size)
    const { finished, uploaded, twice } = runSwarm({
      seed: 1,
      receivers,
      chunks,
      rate: RATE,
      latency: 1,
      tellEvery: 100,
    })
    // Mundinger, Weber, Weiss: Optimal scheduling of peer-to-peer file dissemination, J. Scheduling 2008.
    const limit = (size / RATE) * (1 + Math.floor(Math.log2(receivers)) / chunks.length)
    expect(finished[0]).toBeGreaterThanOrEqual(size / RATE)
    expect(finished[Math.floor((receivers - 1) / 2)]! / limit).toBeLessThanOrEqual(1.15)
    expect(finished.at(-1)! / limit).toBeLessThanOrEqual(1.3)
    expect(uploaded / size).toBeLessThanOrEqual(1.15)
    expect(twice / size).toBeLessThanOrEqual(0.1)
  },
)

test.each([
  ['in one zone', () => 0],
  ['behind the border of a zone', (peer: number) => Math.sign(peer)],
])('chunks stay together from hop to hop %s: three or more travel in one message', (_, zoneOf) => {
  const chunks = someChunks(1, 64 * 2 ** 20)
  const { runs } = runSwarm({ seed: 1, receivers: 8, chunks, rate: RATE, latency: 1, tellEvery: 100, zoneOf })
  expect((8 * chunks.length) / runs).toBeGreaterThanOrEqual(3)
})

test.each([250, 1_000])(
  'receivers whose links carry %i kB/s have all of it between them long before one of them has: a fast seed may go',
  rate => {
    const size = 8 * 2 ** 20
    for (const seed of [1, 2, 3]) {
      const { spread, finished } = runSwarm({
        ...{ seed, receivers: 4, chunks: someChunks(4, size), rate, seedRate: RATE },
        ...{ latency: 1, tellEvery: 100 },
      })
      expect(spread / finished[0]!).toBeLessThanOrEqual(0.85)
    }
  },
)

test('a receiver behind a slow link holds up nobody, whatever it has already', () => {
  const size = 32 * 2 ** 20
  for (const seed of [1, 2, 3]) {
    const { finished } = runSwarm({
      ...{ seed, receivers: 4, chunks: someChunks(4, size), rate: RATE, lastRate: RATE / 40 },
      ...{ latency: 1, tellEvery: 100 },
    })
    // Twice as long, and not forty times: what it holds and has asked for is brought by others.
    expect((finished[2]! / size) * RATE).toBeLessThanOrEqual(2)
  }
})

test('nobody waits for what a receiver that gets nothing was to bring in', () => {
  const size = 32 * 2 ** 20
  for (const seed of [1, 2, 3]) {
    const { finished } = runSwarm({
      ...{ seed, receivers: 7, chunks: someChunks(7, size), rate: RATE, idlers: 2 },
      ...{ latency: 1, tellEvery: 100 },
    })
    expect((finished.at(-1)! / size) * RATE).toBeLessThanOrEqual(1.15)
  }
})

test('into each zone comes little more than one copy, however many there want it, and no zone waits for its gateways for ever', () => {
  for (const seed of [1, 2, 3]) {
    const size = 16 * 2 ** 20
    const chunks = someChunks(seed, size)
    // The seed stands in a zone of its own; six receivers in each of two others.
    const zoneOf = (peer: number): number => (peer === 0 ? 0 : 1 + (peer % 2))
    const { finished, crossed } = runSwarm({
      seed,
      receivers: 12,
      chunks,
      rate: RATE,
      latency: 5,
      tellEvery: 100,
      zoneOf,
    })
    expect(finished).toHaveLength(12)
    for (const zone of [1, 2]) {
      expect(crossed.get(zone)! / size).toBeGreaterThanOrEqual(1)
      expect(crossed.get(zone)! / size).toBeLessThanOrEqual(1.5)
    }
    console.log(
      `over the borders: ${[1, 2].map(zone => (crossed.get(zone)! / size).toFixed(3))} times the image; ${((finished.at(-1)! / size) * RATE).toFixed(2)} of the limit`,
    )
  }
})

test('a seed behind NAT sends about one copy, because other sites fetch from the public hosts', () => {
  const size = 20 * 2 ** 20
  const zoneOf = (peer: number): number => Math.ceil(peer / 2)
  for (const seed of [1, 2, 3]) {
    const world = { seed, receivers: 6, chunks: someChunks(seed, size), rate: RATE, latency: 5, tellEvery: 100, zoneOf }
    const { finished, uploaded } = runSwarm({ ...world, isBehindNat: peer => zoneOf(peer) !== 1 })
    expect(finished).toHaveLength(6)
    expect(uploaded / size).toBeLessThanOrEqual(1.15)
    expect(uploaded).toBeLessThan(runSwarm(world).uploaded)
  }
})

describe('receivers that each see the seed and six of 23 others', () => {
  const size = 32 * 2 ** 20
  const world = {
    ...{ seed: 1, receivers: 24, chunks: someChunks(1, size), rate: RATE, latency: 1, tellEvery: 100 },
    sees: (receiver: number, peer: number) => peer === 0 || [1, 4, 10, 14, 20, 23].includes(Math.abs(receiver - peer)),
  }
  test('have all of it between them when the seed has sent it once', () => {
    const { spread, finished, uploaded } = runSwarm(world)
    expect((spread / size) * RATE).toBeLessThanOrEqual(1.1)
    expect((finished.at(-1)! / size) * RATE).toBeLessThanOrEqual(1.3)
    expect(uploaded / size).toBeLessThanOrEqual(1.3)
  })
  test('wait longer for a seed that does not say what it has given to others, and get all of it', () => {
    const { spread, finished } = runSwarm({ ...world, handouts: false })
    expect((spread / size) * RATE).toBeGreaterThan(1.1)
    expect((finished.at(-1)! / size) * RATE).toBeLessThanOrEqual(2)
  })
})
