import { expect, test } from 'vitest'
import { isDeadAfterTimeout } from '../../../../daemon/network/links/silence.ts'

/**
 * Simulates five consecutive requests that each time out after 2 s. Returns, for each timeout, whether the connection
 * is then presumed dead. `byteAt` is the time at which a byte arrives from the peer, if any.
 */
function verdicts(handshakeMs: number, byteAt = 0) {
  let now = 1_000
  const session = { handshakeMs, heardAt: () => (byteAt <= now ? byteAt : 0) }
  return Array.from({ length: 5 }, () => {
    now += 2_000
    return isDeadAfterTimeout(session, now - 2_000, now)
  })
}

test('presumes a fast connection dead after one request times out with no data received', () => {
  expect(verdicts(50).indexOf(true)).toBe(0)
})

test('treats a slow connection as dead only after it is silent for twice as long as its handshake took', () => {
  expect(verdicts(2_500).indexOf(true)).toBe(2)
})

test('any byte from the peer resets the silence timeout', () => {
  expect(verdicts(2_500, 4_000).indexOf(true)).toBe(4)
})
