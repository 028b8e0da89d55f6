import { expect, test } from 'vitest'
import { createNodeIndex } from '../../../membership/index.ts'
import type { Address } from '../../../protocol/index.ts'
import { bench, nodeNumber } from '../support.ts'

const peers = Array.from(
  { length: 1_000 },
  (_, at) => [nodeNumber(at + 1), ['/ip4/10.0.0.1/tcp/7946' as Address]] as const,
)

test('adds saved peers to the overlay in small batches, skipping a peer that is revoked meanwhile', () => {
  const nodeIndex = createNodeIndex()
  const one = bench({ peers, nodeIndex })
  const unplaced = () => peers.map(([node]) => node).filter(node => nodeIndex.lookup(node) === undefined)
  expect(unplaced().length).toBeGreaterThan(800)
  expect(peers.every(([node]) => one.machine.knows(node))).toBe(true)
  const [revoked] = unplaced()
  one.give({ type: 'revoked', node: revoked! })
  one.pass(200)
  expect(unplaced()).toEqual([revoked])
})
