import { expect, test } from 'vitest'
import { encode } from '../../../../protocol/index.ts'
import { decodeValue, encodeValue, type LedgerValue } from '../../../../rollout/index.ts'
import { NODES, NOW, plan } from '../fixtures.ts'
import { attempt, ledgerWith, withRollout } from '../formats.ts'

const first = plan()
const newer = (change: object): LedgerValue => decodeValue(encode({ ...ledgerWith(), ...change }))
const start = (value: LedgerValue) => attempt(value, { type: 'start', plan: first, now: NOW })

test('a write preserves unknown fields and permit kinds from a newer fleetd version', () => {
  const permit = { token: 1, node: NODES[6], zone: 'a', kind: 'migrate', generation: 0, since: NOW, to: 'rack-2' }
  const added = { quota: { hosts: [7] }, permits: [permit] }
  const written = start(newer({ ...added, nextToken: 2 })) as LedgerValue
  expect(decodeValue(encodeValue(written))).toMatchObject({ ...added, plan: first.id })
})

test('refuses to change a ledger value that requires an unknown feature', () => {
  expect(start(newer({ requires: ['converge'] }))).toMatchObject({ plan: first.id })
  expect(start(newer({ requires: ['quotas'] }))).toMatchObject({ reason: expect.stringMatching(/quotas.*upgrade/) })
})

test('the decoding error for an unknown phase names the field and suggests an upgrade', () => {
  expect(() => newer(withRollout(start(ledgerWith()) as LedgerValue, { phase: 'migrating' as never }))).toThrow(
    /at (apps\S+)?phase; .*upgrade this daemon/,
  )
})
