import { expect, test } from 'vitest'
import { createPeerBackoff } from '../../../../daemon/images/transfer/peer-backoff.ts'
import { millis, type NodeId } from '../../../../protocol/index.ts'

const [a, b, c, d] = ['a', 'b', 'c', 'd'] as [NodeId, NodeId, NodeId, NodeId]

test('delays dialling even untried peers after three other peers time out in a row', () => {
  const backoff = createPeerBackoff()
  backoff.late(a, millis(0))
  expect(backoff.connectTimeout(d)).toBe(5_000)
  backoff.late(b, millis(0))
  expect(backoff.isBackedOff(d, millis(1))).toBe(false)
  backoff.late(c, millis(0))
  expect([4_999, 5_000].map(at => backoff.isBackedOff(d, millis(at)))).toEqual([true, false])
  expect(backoff.connectTimeout(d)).toBe(20_000)
  backoff.reached(a)
  expect([backoff.isBackedOff(d, millis(1)), backoff.connectTimeout(d)]).toEqual([false, 5_000])
})
