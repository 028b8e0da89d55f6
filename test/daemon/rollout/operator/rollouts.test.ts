import { expect, test, vi } from 'vitest'
import * as observer from '../../../../daemon/rollout/observer.ts'
import { createRollouts } from '../../../../daemon/rollout/operator/rollouts.ts'
import { millis, ORDER, sign } from '../../../../protocol/index.ts'
import { genesis } from '../../../../rollout/index.ts'
import { fleet, HOUR, node } from '../../../protocol/fleet.ts'

vi.spyOn(observer, 'createLedgerObserver').mockReturnValue({} as never)

test.for(['write-off', 'readmit'] as const)(
  'rejects a signed %s request that is dated in the future',
  async (verb, { signal }) => {
    const home = fleet()
    const propose = () => Promise.reject(new Error('reached the ledger'))
    const rollouts = createRollouts(
      {
        trust: { demand: () => home.authority },
        directory: {},
        network: { serve: vi.fn() },
        audit: { note: vi.fn() },
      } as never,
      { layers: {}, ledger: { plans: {}, read: async () => genesis('web', [node(home).id]), propose } } as never,
    )
    const body = { group: 'web', generation: 0, verb, node: node(home).id, reason: '' }
    const order = (aheadMs: number) =>
      rollouts.order(sign(ORDER, home.id, millis(Date.now() + aheadMs), body, [home.operator]).bytes, signal)
    await expect(order(0)).rejects.toThrow('reached the ledger')
    await expect(order(HOUR)).rejects.toThrow('in the future')
  },
)
