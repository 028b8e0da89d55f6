import { expect, test } from 'vitest'
import { isDeadAfterTimeout } from '../../../daemon/network/silence.ts'

/** Requests of two seconds each time out back to back. A byte may arrive during one of them. */
function verdicts(handshakeMs: number, byteAt = 0) {
  let now = 1_000
  const session = { handshakeMs, heardAt: () => (byteAt <= now ? byteAt : 0) }
  return Array.from({ length: 5 }, () => {
    now += 2_000
    return isDeadAfterTimeout(session, now - 2_000, now)
  })
}

test('a fast connection is presumed dead after one silent request', () => {
  expect(verdicts(50).indexOf(true)).toBe(0)
})

test('presumes a slow connection dead only after silence for twice its handshake time', () => {
  expect(verdicts(2_500).indexOf(true)).toBe(2)
})

test('any byte from the peer resets the silence timer', () => {
  expect(verdicts(2_500, 4_000).indexOf(true)).toBe(4)
})
