import { expect, test } from 'vitest'
import { createTraffic } from '../../../../daemon/images/transfer/traffic.ts'
import { type NodeId, sha256 } from '../../../../protocol/index.ts'

const [a, b] = ['a', 'b'] as [NodeId, NodeId]
const imageOf = (at: number) => sha256(Buffer.from(String(at)))

test('keeps per-peer counters for the newest 256 images and totals for all images', () => {
  const traffic = createTraffic()
  for (let at = 0; at < 1_000; at++) {
    traffic.at(imageOf(at), a).received += 10
    traffic.at(imageOf(at), b).sent += 1
    expect(traffic.total()).toEqual({ received: 10 * (at + 1), sent: at + 1 })
  }
  expect([...traffic.of(imageOf(999))]).toMatchObject([
    [a, { received: 10, sent: 0 }],
    [b, { received: 0, sent: 1 }],
  ])
  expect(traffic.of(imageOf(0)).size).toBe(0)
  expect(Array.from({ length: 1_000 }, (_, at) => traffic.of(imageOf(at)).size).filter(size => size > 0)).toHaveLength(
    256,
  )
})
