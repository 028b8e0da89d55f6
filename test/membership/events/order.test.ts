import { expect, test } from 'vitest'
import { createCausalOrder, type OrderState } from '../../../membership/events/order.ts'
import { EVENT, type FleetEvent, millis, type Statement } from '../../../protocol/index.ts'
import { nodeNumber, T0, unsigned } from '../support.ts'

const [self, author, peer] = [nodeNumber(0), nodeNumber(1), nodeNumber(2)]
const NOTHING: OrderState = { floors: [], frontier: [], clock: 0 }

const event = (seq: number): Statement<FleetEvent> =>
  unsigned(
    EVENT,
    { node: author, seq, ltime: seq, after: [], name: `e${seq}`, payload: new Uint8Array(), coalesce: false },
    T0,
  )

/** Creates a causal ordering buffer, and records the events that it delivers and the ranges that it declares lost. */
function ordered() {
  const delivered: number[] = []
  const lost: [number, number][] = []
  const order = createCausalOrder(self, NOTHING, {
    deliver: ({ body }) => void delivered.push(body.seq),
    lost: (_, from, to) => void lost.push([from, to]),
    without: () => undefined,
  })
  return { order, delivered, lost }
}
const at = (seconds: number) => millis(T0 + seconds * 1_000)
const nobody = (): boolean => false

test('a full reorder buffer still accepts the missing event that unblocks delivery', () => {
  const { order, delivered } = ordered()
  let seq = 2
  while (order.take(at(0), event(seq), peer)) seq += 1
  expect(seq).toBeGreaterThan(1_000)
  expect(delivered).toEqual([])
  expect(order.take(at(1), event(1), peer)).toBe(true)
  // The last event was evicted to make room, and will be fetched again.
  expect(delivered).toEqual(Array.from({ length: seq - 2 }, (_, n) => n + 1))
})

test('does not give up on missing events while a neighbour is still sending them', () => {
  const { order, delivered, lost } = ordered()
  order.take(at(0), event(9), peer)
  for (let seq = 1; seq <= 4; seq++) {
    order.giveUp(at(8 * seq), nobody)
    order.coming(at(8 * seq), author)
    order.take(at(8 * seq), event(seq), peer)
  }
  order.giveUp(at(45), node => node === author)
  expect([delivered, lost]).toEqual([[1, 2, 3, 4], []])
  order.giveUp(at(60), nobody)
  expect([delivered, lost]).toEqual([[1, 2, 3, 4, 9], [[5, 8]]])
  expect(order.expiresAt()).toBe(Number.POSITIVE_INFINITY)
})

test('pausing delivery also pauses the timeout for missing events', () => {
  const { order, delivered, lost } = ordered()
  order.hold()
  order.take(at(0), event(2), peer)
  order.release(at(30))
  order.giveUp(at(39), nobody)
  expect([delivered, lost]).toEqual([[], []])
  expect(order.missing().map(({ range }) => range)).toEqual([[author, 1, 1]])
  order.giveUp(at(40), nobody)
  expect([delivered, lost]).toEqual([[2], [[1, 1]]])
})
