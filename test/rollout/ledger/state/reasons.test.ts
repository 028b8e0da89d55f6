import { expect, test } from 'vitest'
import { causeOf } from '../../../../rollout/ledger/state/reasons.ts'
import { NODES } from '../fixtures.ts'

test.each([
  ['a per-app ledger', { code: 'host-failed', node: NODES[1], detail: 'node 1 of the roster failed: exit 1' }],
  [
    'a single-rollout ledger',
    { code: 'operator', detail: 'node 2 of the roster failed: node 1 of the roster failed: exit 1' },
  ],
])('strips the "node N of the roster failed" prefix from a failure reason stored in %s', (_, reason) => {
  const shown = causeOf({ reason, failed: new Uint8Array() } as never, { roster: NODES } as never)
  expect(shown).toEqual({ code: 'host-failed', node: NODES[1], detail: 'exit 1' })
})
