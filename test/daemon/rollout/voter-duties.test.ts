import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createVoterDuties } from '../../../daemon/rollout/voter-duties.ts'
import { millis, seededRandom } from '../../../protocol/index.ts'
import { knownPlans, NODES, NOW } from '../../rollout/ledger/fixtures.ts'
import { group } from '../../rollout/ledger/group.ts'
import { quiet } from '../network/support.ts'

const MINUTE = 60_000

beforeEach(() => void vi.useFakeTimers({ now: NOW }))
afterEach(() => void vi.useRealTimers())

test.each([
  ['a stuck app rollout is marked as stalled', {}, {}, true],
  ['a waiting system rollout is not marked as stalled', { wholeHost: true }, {}, false],
  ['a rollout under a group-wide cap is not marked as stalled', {}, { maxUnavailable: 1 }, false],
])('while other rollouts progress, %s', async (_, layer, policy, stalls) => {
  const { value } = group().start('v1', { deadline: MINUTE, progressDeadline: 2 * MINUTE })
  // `find` omits the plan's first host, as if it had been removed from the member list.
  const member = { name: 'n1', group: 'web', status: 'alive', layers: [{ layer: 'app', ...layer }] }
  const find = (id: string) => (id === NODES[0] ? undefined : member)
  const node = {
    network: { self: NODES[0] },
    directory: { find, isSystem: () => 'wholeHost' in layer },
    documents: { onPolicyChange: () => {} },
    trust: { authority: () => undefined, demand: () => ({ policy: { groups: { web: policy } } }) },
    random: seededRandom(1),
    log: quiet,
  }
  const propose = vi.fn(async () => ({ type: 'no-quorum' }))
  const presence = () => ({ isGone: () => false, canStandIn: () => true })
  const duties = createVoterDuties(
    node as never,
    { plans: { get: knownPlans }, propose, known: () => value } as never,
    presence,
  )
  for (let minute = 0; minute < 10; minute++) {
    duties.observe({ ...value, progressAt: millis(Date.now()) })
    await vi.advanceTimersByTimeAsync(MINUTE)
  }
  expect(propose.mock.calls.length > 0).toBe(stalls)
  await vi.advanceTimersByTimeAsync(5 * MINUTE)
  expect(propose).toHaveBeenCalledWith('web', expect.objectContaining({ type: 'stall' }), expect.anything())
  duties.stop()
})
