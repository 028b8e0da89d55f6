import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { linkedFirst, untilNeighbourHas } from '../../../../daemon/images/transfer/neighbours.ts'
import { type NodeId, seededRandom, sha256 } from '../../../../protocol/index.ts'
import { nodeNumber } from '../../../membership/support.ts'

const image = sha256(new Uint8Array(1))
const [near, far] = [
  [1, 2, 3],
  [4, 5, 6, 7, 8, 9],
].map(all => all.map(nodeNumber)) as [NodeId[], NodeId[]]
const around = (seed: number) => ({ network: { links: () => near }, random: seededRandom(seed) })

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

test('those that there is a link to come first, each group in random order', () => {
  const orders = new Set<string>()
  for (let seed = 1; seed <= 20; seed++) {
    const order = linkedFirst(around(seed), [...far, ...near])
    expect(new Set(order.slice(0, near.length))).toEqual(new Set(near))
    expect(new Set(order.slice(near.length))).toEqual(new Set(far))
    orders.add(order.join())
  }
  expect(orders.size).toBeGreaterThan(10)
})

test('an image that a neighbour has is waited for by nobody', async () => {
  const providers = () => [far[0]!, near[1]!]
  await untilNeighbourHas({ ...around(1), groupSize: () => 100, providers }, image, new AbortController().signal)
  expect(vi.getTimerCount()).toBe(0)
})

test('of many hosts that want an image of one that few know, each waits for a neighbour until chance has it call, or until one has it', async () => {
  let has = far.slice(0, 1)
  let over = 0
  const hosts = { ...around(1), groupSize: () => 100, providers: () => has }
  const all = Array.from({ length: 100 }, () =>
    untilNeighbourHas(hosts, image, new AbortController().signal).then(() => {
      over += 1
    }),
  )
  // Two calls a second for the one that has it, and for each of three; and some whose own time is over.
  await vi.advanceTimersByTimeAsync(3_000)
  const [early] = [over]
  expect(early).toBeGreaterThan(3)
  expect(early).toBeLessThan(25)
  has = far.slice(0, 3)
  await vi.advanceTimersByTimeAsync(3_000)
  expect(over - early).toBeGreaterThan(early)
  expect(over).toBeLessThan(70)
  has = [...has, near[0]!]
  await vi.advanceTimersByTimeAsync(500)
  await Promise.all(all)
})

test('a neighbour that never wants the image is waited for half a minute at most', async () => {
  const hosts = { ...around(1), groupSize: () => 1e6, providers: () => far }
  const all = Array.from({ length: 20 }, () => untilNeighbourHas(hosts, image, new AbortController().signal))
  await vi.advanceTimersByTimeAsync(30_500)
  await Promise.all(all)
})

test('who gives up waits no longer, and nobody waits for what nobody has', async () => {
  const cancel = new AbortController()
  const hosts = { ...around(1), groupSize: () => 1e6 }
  const waiting = untilNeighbourHas({ ...hosts, providers: () => far }, image, cancel.signal)
  expect(vi.getTimerCount()).toBe(1)
  cancel.abort()
  await waiting
  await untilNeighbourHas({ ...hosts, providers: () => [] }, image, new AbortController().signal)
  expect(vi.getTimerCount()).toBe(0)
})
