import { expect, test } from 'vitest'
import { createCoordinatePublisher } from '../../../membership/coordinates/publisher.ts'
import { ORIGIN } from '../../../membership/coordinates/vivaldi.ts'
import { type Coordinate, millis } from '../../../protocol/index.ts'
import { T0 } from '../support.ts'

const at = (seconds: number): Coordinate => ({ ...ORIGIN, error: 0.2, vector: [seconds, 0, 0, 0, 0, 0, 0, 0] })
const time = (seconds: number) => millis(T0 + 1_000 * seconds)

test('does not publish a coordinate before the first measurement', () => {
  const where = createCoordinatePublisher()
  where.moved(time(0), ORIGIN)
  expect(where.due(time(3_600))).toBe(false)
  expect(where.publish(time(3_600))).toBeUndefined()
})

test('publishes the first coordinate after ten seconds', () => {
  const where = createCoordinatePublisher()
  where.moved(time(0), at(0.001))
  expect(where.due(time(9))).toBe(false)
  expect(where.due(time(10))).toBe(true)
  expect(where.publish(time(10))).toEqual(at(0.001))
  expect(where.due(time(10))).toBe(false)
})

test('does not republish a stable coordinate', () => {
  const where = createCoordinatePublisher()
  where.moved(time(0), at(0.001))
  where.publish(time(5))
  for (let hour = 1; hour < 48; hour += 1) {
    where.moved(time(3_600 * hour), at(0.0019))
    expect(where.due(time(3_600 * hour))).toBe(false)
  }
})

test('backs off to publishing once an hour if the network coordinate keeps fluctuating', () => {
  const where = createCoordinatePublisher()
  const said: number[] = []
  for (let second = 0; second < 24 * 3_600; second += 10) {
    where.moved(time(second), at(second % 20 === 0 ? 0.001 : 0.003))
    if (!where.due(time(second))) continue
    where.publish(time(second))
    said.push(second)
  }
  const gaps = said.slice(1).map((second, index) => second - said[index]!)
  for (const [index, gap] of gaps.entries()) expect(gap).toBeGreaterThanOrEqual(gaps[index - 1] ?? 0)
  expect(said.filter(second => second < 3_600).length).toBeLessThanOrEqual(5)
  expect(said.length).toBeLessThanOrEqual(5 + 24)
  expect(gaps.at(-1)).toBeGreaterThanOrEqual(3_600)
})

test('publishes a large coordinate change after a minute, regardless of backoff', () => {
  const where = createCoordinatePublisher()
  for (let second = 0; second < 40_000; second += 10) {
    where.moved(time(second), at(second % 20 === 0 ? 0.001 : 0.003))
    if (where.due(time(second))) where.publish(time(second))
  }
  where.publish(time(40_000))
  where.moved(time(40_010), at(0.2))
  expect(where.due(time(40_059))).toBe(false)
  expect(where.due(time(40_060))).toBe(true)
})

test('limits coordinate updates to one per ten seconds across the fleet', () => {
  const members = 100
  const publisher = createCoordinatePublisher(() => members)
  publisher.moved(time(0), at(0.001))
  publisher.publish(time(0))
  publisher.moved(time(1), at(0.5))
  expect(publisher.due(time(10 * members - 1))).toBe(false)
  expect(publisher.due(time(10 * members))).toBe(true)
})
