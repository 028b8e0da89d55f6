import { expect, test } from 'vitest'
import type { NodeId } from '../../../protocol/index.ts'
import { reclaim } from '../../../rollout/duties/reclaim.ts'
import type { LedgerValue } from '../../../rollout/index.ts'
import { NODES, NOW } from '../ledger/fixtures.ts'
import { ledgerWith } from '../ledger/formats.ts'
import { member, TestVoter } from './voter.ts'

const [a, b, c, d] = NODES as [NodeId, NodeId, NodeId, NodeId]
const AFTER_MS = 10_000
const HOUR = 3_600_000
const permit = { node: d, token: 7, zone: 'z', kind: 'drain', generation: 0, since: NOW } as const
const value: LedgerValue = { ...ledgerWith(), permits: [permit] }
const unlisted = { node: d, tokens: [7] }

const newVoter = (): TestVoter =>
  new TestVoter([reclaim], { policy: () => ({ groups: { web: { reclaimAfter: AFTER_MS } } }) as never })

/** Each argument lists the statuses of a, b and c during one second. The last holds from then on. */
function after(...lists: string[]): TestVoter {
  const voter = newVoter()
  for (const [second, list] of lists.entries()) {
    voter.members = list.split(' ').map((status, at) => member(NODES[at]!, { status }))
    if (second === 0) voter.observe(value)
    else voter.wait(1_000)
  }
  return voter
}

/** Returns the hosts that count as absent since the first second, given the time to propose two. */
const goneSinceStart = (...lists: string[]) => after(...lists).wait(AFTER_MS + 1_000 - 1_000 * (lists.length - 1)).asked

test('counts a host as absent if it has failed, or holds a permit without being a member', () => {
  expect(goneSinceStart('alive alive failed', 'alive alive failed')).toMatchObject([{ node: c, tokens: [] }, unlisted])
})

test("resets a host's absence timer when the host returns", () => {
  expect(goneSinceStart('alive alive failed', 'alive alive alive', 'alive alive failed')).toMatchObject([
    unlisted,
    unlisted,
  ])
})

test("a voter resets all hosts' absence timers when it loses contact with the majority", () => {
  expect(goneSinceStart('alive alive failed', 'alive failed failed', 'alive alive failed')).toEqual([])
})

test('neither a blocked event loop nor a clock that is set forward counts against a host', () => {
  const voter = after('alive alive alive').freeze(HOUR)
  voter.aheadMs = HOUR
  expect(voter.wait(AFTER_MS - 1_001).asked).toEqual([])
  expect(voter.wait(1).asked).toMatchObject([unlisted])
})

test('reclaims one host a second, and marks a failed one as left only once the ledger has recorded its loss', () => {
  const voter = after('alive alive failed').wait(AFTER_MS + 1_000)
  expect(voter.done).toEqual([])
  voter.answer = () => ({ type: 'committed', value })
  expect(voter.wait(1_000).done).toMatchObject([
    { type: 'dismiss', node: c },
    { type: 'report', action: { node: c } },
  ])
  expect(voter.wait(1_000).done.slice(2)).toMatchObject([{ type: 'report', action: unlisted }])
})

test('a ledger in the legacy format frees no permit', () => {
  const voter = newVoter()
  voter.members = [member(a), member(b), member(c, { status: 'failed' })]
  voter.observe({ ...ledgerWith({}, 'legacy'), permits: [permit] }).wait(2 * AFTER_MS)
  expect(new Set(voter.asked.map(action => action.type === 'reclaim' && action.node))).toEqual(new Set([c]))
})
