import { expect, test } from 'vitest'
import { hostsTooOld } from '../../../../daemon/ledger/legacy/old-hosts.ts'
import { mayConvert } from '../../../../daemon/ledger/plans/conversion.ts'
import { AGENT_LAYER } from '../../../../protocol/index.ts'
import { NODES } from '../../../rollout/ledger/fixtures.ts'
import { ledgerWith } from '../../../rollout/ledger/formats.ts'
import { grant, group } from '../../../rollout/ledger/group.ts'

const value = ledgerWith({}, 'legacy')
/** Members that all support the per-app ledger format. The first three are the voters. */
const members = NODES.map((id, at) => ({ id, name: `n${at}`, group: 'web', status: 'alive', features: ['app-ledger'] }))
const withOld = (at: number, change: object) => members.with(at, { ...members[at]!, features: [], ...change })

test('with all members upgraded, an app rollout may convert the ledger format, but a fleetd upgrade may not', () => {
  expect(['app', AGENT_LAYER].map(layer => mayConvert(value, layer, members))).toEqual([true, false])
})

test.each([
  ['member that is down', 4, { status: 'failed' }],
  ['live member of another group', 4, { group: 'db' }],
  ['voter that has left', 0, { status: 'left' }],
])('an outdated fleetd on a %s blocks the ledger format conversion', (_, at, change) => {
  expect(hostsTooOld(value, withOld(at, change))).toEqual([`n${at}`])
  expect(mayConvert(value, 'app', withOld(at, change))).toBe(false)
})

test('a voter missing from the member list blocks the format conversion', () => {
  expect(mayConvert(value, 'app', members.slice(1))).toBe(false)
})

test('an outdated member that has left or was written off does not block the ledger format conversion', () => {
  expect(mayConvert(value, 'app', withOld(4, { status: 'left' }))).toBe(true)
  expect(mayConvert({ ...value, fenced: [NODES[4]!] }, 'app', withOld(4, {}))).toBe(true)
})

test('defers the ledger format conversion while a permit holder may be updating its OS', () => {
  const holder = NODES[4]!
  const held = group('legacy')
    .start('v1', { roster: [holder] })
    .act(grant(holder)).value
  const withLayer = (layer: object) => members.map(member => ({ ...member, layers: [layer as never] }))
  expect(mayConvert(held, 'db', withLayer({}))).toBe(true)
  expect(mayConvert(held, 'db', withLayer({ wholeHost: true }))).toBe(false)
  expect(mayConvert(held, 'db', withLayer({}).slice(0, 4))).toBe(false)
})
