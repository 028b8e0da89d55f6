import { expect, test } from 'vitest'
import { decode, ERA, LIMITS } from '../../../../protocol/index.ts'
import {
  apply,
  decodeRequest,
  encodeRequest,
  forbidden,
  type LedgerValue,
  successor,
} from '../../../../rollout/index.ts'
import { NODES } from '../fixtures.ts'
import { group } from '../group.ts'

const { value } = group().roll('v1')
const action = { type: 'close-epoch', of: value.epoch } as const
const closed = apply(value, action, undefined) as LedgerValue

test('closing an epoch preserves the state and invalidates its pending voter changes', () => {
  const next = successor(closed)
  expect(next).toEqual({ ...value, epoch: value.epoch + 1, version: value.version + 2 })
  for (const late of [action, { type: 'reconfigure', voters: NODES.slice(2, 5), of: value.epoch } as const]) {
    expect(apply(closed, late, undefined)).toMatchObject({ refused: 'closed' })
    expect(apply(next, late, undefined)).toMatchObject({ refused: 'stale' })
  }
})

test('refuses to close an epoch once half of the available epoch numbers are used', () => {
  const epoch = 3.5 * ERA
  expect(apply({ ...value, epoch }, { ...action, of: epoch }, undefined)).toMatchObject({ refused: 'phase' })
})

test("rejects a non-voter's proposal to end the ledger's current epoch", () => {
  expect(forbidden('web', action, {} as never)).toBe('only a voter may propose the ledger operation "close-epoch"')
})

test('fleetd 0.1 and 0.2 decode a close-epoch request as an empty write', () => {
  const head = { type: 'accept', group: 'web', epoch: value.epoch, ballot: { round: 1, node: '' }, plan: null } as const
  const bytes = encodeRequest({ ...head, value: closed, change: { from: value, action } })
  expect(decode(bytes, LIMITS.rpcMessage)).toHaveProperty('change', null)
  expect(decode(bytes, LIMITS.rpcMessage)).not.toHaveProperty('extended')
  expect(decodeRequest(bytes, () => expect.unreachable())).toMatchObject({ change: { action } })
})
