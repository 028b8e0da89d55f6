import { expect, test } from 'vitest'
import { admit, genesis, installedIn } from '../../../../rollout/index.ts'
import { NODES } from '../fixtures.ts'

test("refuses a non-voter's write for a ledger epoch that this node does not have yet", () => {
  const first = genesis('web', NODES.slice(0, 3))
  const node = NODES[5]!
  const value = { ...first, epoch: 2 }
  const ballot = { round: 9, node }
  const request = { type: 'accept', group: 'web', epoch: 2, ballot, value, change: null, plan: null } as const
  for (const state of [null, installedIn(first, null)])
    expect(admit(state, request, { node, isKnownVoter: false, mayPropose: false })).toEqual({ type: 'not-installed' })
})
