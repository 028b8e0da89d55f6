import { expect, test } from 'vitest'
import { withFailedHost } from '../../../../rollout/ledger/legacy/convert.ts'
import { NODES } from '../fixtures.ts'

test.each([
  ['a per-app ledger', { code: 'host-failed', node: NODES[1], detail: 'node 1 of the roster failed: exit 1' }],
  ['a legacy ledger', { code: 'operator', detail: 'node 2 of the roster failed: node 1 of the roster failed: exit 1' }],
])('strips the "node N of the roster failed" prefix from a failure reason stored in %s', (_, reason) => {
  const shown = withFailedHost({ reason, failed: new Uint8Array() } as never, { roster: NODES } as never)
  expect(shown).toEqual({ code: 'host-failed', node: NODES[1], detail: 'exit 1' })
})
