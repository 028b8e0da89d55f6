import { describe, expect, test } from 'vitest'
import { SWEEP } from './seeds.ts'
import { runSwarm, someChunks } from './swarm-world.ts'

/** The link rate in bytes per millisecond (32 Mbit/s). */
const RATE = 4_000
const SEEDS = SWEEP ? [1, 2, 3] : [1]

test.each([
  { receivers: 4, mib: 64 },
  { receivers: 8, mib: 64 },
  { receivers: 16, mib: 32 },
])(
  'distributes $mib MiB to $receivers receivers in near-optimal time, with the seed sending each chunk about once',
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
    // The optimal distribution time, from Mundinger, Weber and Weiss, "Optimal scheduling of peer-to-peer file
    // dissemination", J. Scheduling 2008.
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
  ['across a zone boundary', (peer: number) => Math.sign(peer)],
])('messages carry at least three chunks on average %s', (_, zoneOf) => {
  const chunks = someChunks(1, 64 * 2 ** 20)
  const { runs } = runSwarm({ seed: 1, receivers: 8, chunks, rate: RATE, latency: 1, tellEvery: 100, zoneOf })
  expect((8 * chunks.length) / runs).toBeGreaterThanOrEqual(3)
})

test.each([250, 1_000])(
  'receivers at %i kB/s collectively hold every chunk well before the first one finishes',
  rate => {
    const size = 8 * 2 ** 20
    for (const seed of SEEDS) {
      const { spread, finished } = runSwarm({
        seed,
        receivers: 4,
        chunks: someChunks(4, size),
        rate,
        seedRate: RATE,
        latency: 1,
        tellEvery: 100,
      })
      expect(spread / finished[0]!).toBeLessThanOrEqual(0.85)
    }
  },
)

test('a receiver on a 40 times slower link at most doubles the download time of the others', () => {
  const size = 32 * 2 ** 20
  for (const seed of SEEDS) {
    const { finished } = runSwarm({
      seed,
      receivers: 4,
      chunks: someChunks(4, size),
      rate: RATE,
      lastRate: RATE / 40,
      latency: 1,
      tellEvery: 100,
    })
    // The fast receivers need not wait for the slow one, because they can get the same chunks from other peers.
    expect((finished[2]! / size) * RATE).toBeLessThanOrEqual(2)
  }
})

test('idle receivers do not delay other downloads', () => {
  const size = 32 * 2 ** 20
  for (const seed of SEEDS) {
    const { finished } = runSwarm({
      seed,
      receivers: 7,
      chunks: someChunks(7, size),
      rate: RATE,
      idlers: 2,
      latency: 1,
      tellEvery: 100,
    })
    expect((finished.at(-1)! / size) * RATE).toBeLessThanOrEqual(1.15)
  }
})

test('all receivers get the image while only about one copy of it is sent to each zone', () => {
  for (const seed of SEEDS) {
    const size = 16 * 2 ** 20
    const chunks = someChunks(seed, size)
    // The seed has its own zone, and two other zones have six receivers each.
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

test('a seed behind NAT uploads the image about once, because other sites fetch it from the public hosts', () => {
  const size = 20 * 2 ** 20
  const zoneOf = (peer: number): number => Math.ceil(peer / 2)
  for (const seed of SEEDS) {
    const world = { seed, receivers: 6, chunks: someChunks(seed, size), rate: RATE, latency: 5, tellEvery: 100, zoneOf }
    const { finished, uploaded } = runSwarm({ ...world, isBehindNat: peer => zoneOf(peer) !== 1 })
    expect(finished).toHaveLength(6)
    expect(uploaded / size).toBeLessThanOrEqual(1.15)
    expect(uploaded).toBeLessThan(runSwarm(world).uploaded)
  }
})

describe('a partial mesh of 24 receivers with six neighbours each', () => {
  const size = 32 * 2 ** 20
  const world = {
    seed: 1,
    receivers: 24,
    chunks: someChunks(1, size),
    rate: RATE,
    latency: 1,
    tellEvery: 100,
    sees: (receiver: number, peer: number) => peer === 0 || [1, 4, 10, 14, 20, 23].includes(Math.abs(receiver - peer)),
  }
  test('the receivers hold every chunk between them once the seed has uploaded the image about once', () => {
    const { spread, finished, uploaded } = runSwarm(world)
    expect((spread / size) * RATE).toBeLessThanOrEqual(1.1)
    expect((finished.at(-1)! / size) * RATE).toBeLessThanOrEqual(1.3)
    expect(uploaded / size).toBeLessThanOrEqual(1.3)
  })
  test('downloads are slower but still finish without super-seeding', () => {
    const { spread, finished } = runSwarm({ ...world, handouts: false })
    expect((spread / size) * RATE).toBeGreaterThan(1.1)
    expect((finished.at(-1)! / size) * RATE).toBeLessThanOrEqual(2)
  })
})
