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

test('orders connected peers before unconnected peers, and shuffles each group', () => {
  const orders = new Set<string>()
  for (let seed = 1; seed <= 20; seed++) {
    const order = linkedFirst(around(seed), [...far, ...near])
    expect(new Set(order.slice(0, near.length))).toEqual(new Set(near))
    expect(new Set(order.slice(near.length))).toEqual(new Set(far))
    orders.add(order.join())
  }
  expect(orders.size).toBeGreaterThan(10)
})

test('does not delay a download when a neighbour has the image', async () => {
  const providers = () => [far[0]!, near[1]!]
  await untilNeighbourHas({ ...around(1), groupSize: () => 100, providers }, image, new AbortController().signal)
  expect(vi.getTimerCount()).toBe(0)
})

test('hosts start their downloads at staggered times when none of their neighbours has the image', async () => {
  let has = far.slice(0, 1)
  let over = 0
  const hosts = { ...around(1), groupSize: () => 100, providers: () => has }
  const all = Array.from({ length: 100 }, () =>
    untilNeighbourHas(hosts, image, new AbortController().signal).then(() => {
      over += 1
    }),
  )
  // Each second, about 2 * N hosts should stop waiting, where N is the number of providers. A few others time out.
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

test('waits at most 30 seconds for a neighbour to get the image', async () => {
  const hosts = { ...around(1), groupSize: () => 1e6, providers: () => far }
  const all = Array.from({ length: 20 }, () => untilNeighbourHas(hosts, image, new AbortController().signal))
  await vi.advanceTimersByTimeAsync(30_500)
  await Promise.all(all)
})

test('stops waiting for a neighbour to get an image if the wait is aborted or no host has the image', async () => {
  const cancel = new AbortController()
  const hosts = { ...around(1), groupSize: () => 1e6 }
  const waiting = untilNeighbourHas({ ...hosts, providers: () => far }, image, cancel.signal)
  expect(vi.getTimerCount()).toBe(1)
  cancel.abort()
  await waiting
  await untilNeighbourHas({ ...hosts, providers: () => [] }, image, new AbortController().signal)
  expect(vi.getTimerCount()).toBe(0)
})
