import { expect, test } from 'vitest'
import { createRateLimiter } from '../../../../daemon/api/dns/rate-limit.ts'
import { millis } from '../../../../protocol/index.ts'

const RATES = { each: { perSecond: 10, burst: 20 }, all: { perSecond: 100, burst: 200 }, maxClients: 4 }
const NOW = millis(1_000)

/** Sends a burst of queries and returns how many the limiter allows. */
const asks = (askers: ReturnType<typeof createRateLimiter>, address: string, times: number, now = NOW): number =>
  Array.from({ length: times }, () => askers.take(now, address)).filter(Boolean).length

test('throttles a flooding client without affecting other clients', () => {
  const askers = createRateLimiter(RATES)
  expect(asks(askers, '10.0.0.1', 10_000)).toBe(20)
  expect(asks(askers, '10.0.0.2', 20)).toBe(20)
  expect(asks(askers, '10.0.0.1', 100, millis(2_000))).toBe(10)
})

test('enforces the global rate limit across clients', () => {
  const askers = createRateLimiter({ ...RATES, maxClients: 1_000 })
  const answered = Array.from({ length: 100 }, (_, host) => asks(askers, `10.0.0.${host}`, 20))
  expect(answered.reduce((sum, count) => sum + count)).toBe(200)
})

test('counts all addresses in an IPv6 /64 as one client', () => {
  const askers = createRateLimiter(RATES)
  expect(asks(askers, 'fd00::1', 15) + asks(askers, 'fd00:0:0:0:a:b:c:d', 15)).toBe(20)
  expect(asks(askers, 'fd00:0:0:1::1', 15)).toBe(15)
})

test('rate-limits an IPv4-mapped address as its IPv4 address', () => {
  const askers = createRateLimiter(RATES)
  expect(asks(askers, '::ffff:10.0.0.1', 15) + asks(askers, '10.0.0.1', 15)).toBe(20)
  expect(asks(askers, '::ffff:10.0.0.2', 15)).toBe(15)
})

test('applies only the global limit to loopback clients', () => {
  const askers = createRateLimiter(RATES)
  expect(asks(askers, '127.0.0.1', 150) + asks(askers, '::1', 150)).toBe(200)
})

test('evicts the least recently seen client when the client table is full', () => {
  const askers = createRateLimiter(RATES)
  for (const host of [1, 2, 3, 4]) asks(askers, `10.0.0.${host}`, 20)
  asks(askers, '10.0.0.1', 1)
  asks(askers, '10.0.0.5', 1)
  expect(asks(askers, '10.0.0.1', 1)).toBe(0)
  expect(asks(askers, '10.0.0.2', 1)).toBe(1)
})
