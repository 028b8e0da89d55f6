import { expect, test } from 'vitest'
import type { NodeId } from '../../../protocol/index.ts'
import { failover } from '../../../rollout/duties/failover.ts'
import { NODES } from '../ledger/fixtures.ts'
import { group } from '../ledger/group.ts'
import { TestVoter } from './voter.ts'

const [, b, c, lost] = NODES as [NodeId, NodeId, NodeId, NodeId]
const FAILOVER_MS = 8_000
const HOUR = 3_600_000
const { value } = group().roll('v1', {
  placement: { replicas: 1, tags: [], hosts: [], failover: FAILOVER_MS },
  assignment: [lost],
})

const watching = (): TestVoter => new TestVoter([failover]).list(lost, { status: 'failed' }).observe(value)

/** Expects the replica to be moved at the first look after `ms` milliseconds, and not before. */
function movesAfter(ms: number, voter: TestVoter): void {
  expect(voter.wait(ms - 1).asked).toEqual([])
  expect(voter.wait(1).asked).toMatchObject([{ type: 'assign', from: [lost] }])
}

test('a replica moves when its host has been down for the failover time', () => movesAfter(FAILOVER_MS, watching()))

test("a jump of the voter's clock does not shorten the failover time", () => {
  const voter = watching()
  voter.aheadMs = 2 * HOUR
  movesAfter(FAILOVER_MS, voter.wait(500))
})

test('a blocked event loop starts the failover time again', () =>
  movesAfter(FAILOVER_MS, watching().wait(4_000).freeze(HOUR).wait(0)))

test('the failover time counts only from when the voter sees a majority again', () => {
  const voter = watching().list(b, { status: 'failed' }).list(c, { status: 'suspect' }).wait(HOUR)
  movesAfter(FAILOVER_MS, voter.list(c, { status: 'alive' }))
})
