import { expect, test } from 'vitest'
import { createMemberChanges, inParts } from '../../../../daemon/api/routes/member-changes.ts'
import {
  conditionOf,
  createFleetReader,
  NO_FILTER,
  replacingIn,
  select,
  withReplacing,
} from '../../../../daemon/api/web/page/fleet.ts'
import { addressOf, ageOf, bytesOf, numberOf, payloadOf } from '../../../../daemon/api/web/page/format.ts'
import { appLink, membersLink, parseRoute } from '../../../../daemon/api/web/page/route.ts'
import { countsOf, mapOf } from '../../../../daemon/api/web/page/summary.ts'
import type { MembersChange, NodeId } from '../../../../protocol/index.ts'
import { member } from '../http/fake/index.ts'
import { simulatedFleet } from './support.ts'

const fleetOf = (members = simulatedFleet(500)) => ({
  members: new Map(members.map(each => [each.id as string, each])),
  whole: true,
})

test('reports added, changed and removed members, and ignores RTT-only changes', () => {
  const changes = createMemberChanges()
  const [a, b] = [member('a'), member('b')]
  expect(changes([a, b]).members).toHaveLength(2)
  expect(changes([a, { ...b, rttMs: 7, estimatedRttMs: 8 }])).toEqual({ members: [], gone: [] })
  expect(changes([{ ...a, health: 'failing' }])).toMatchObject({ members: [{ name: 'a' }], gone: [b.id] })
})

test('splits a large member update into batches, and sends an empty update only as the initial one', () => {
  const members = simulatedFleet(1_001)
  const parts = [...inParts({ members, gone: [members[0]!.id] }, true)]
  expect(parts.flatMap(part => part.members)).toEqual(members)
  expect(parts.map(({ more }) => more)).toEqual([true, true, false])
  expect(parts.flatMap(({ gone }) => gone)).toHaveLength(1)
  expect([...inParts({ members: [], gone: [] }, true)]).toEqual([{ members: [], gone: [], more: false }])
  expect([...inParts({ members: [], gone: [] }, false)]).toEqual([])
})

test('applies a batched member update only after its last batch', () => {
  const read = createFleetReader()
  const [a, b] = [member('a'), member('b')]
  const change = (members: (typeof a)[], gone: NodeId[], more: boolean): MembersChange => ({ members, gone, more })
  expect(read(change([a], [], true))).toBeUndefined()
  const first = read(change([b], [], false))!
  expect([...first.members.keys()]).toEqual([a.id, b.id])
  const second = read(change([], [a.id], false))!
  expect([...second.members.keys()]).toEqual([b.id])
  expect(first.members.size).toBe(2)
})

test("shows a member's most severe state as its overall status", () => {
  const layer = (state: 'running' | 'verifying' | 'failed') => ({
    layers: [{ layer: 'app', digest: null, version: null, state, progress: 1 }],
  })
  expect(conditionOf(member('a'))).toBe('well')
  expect(conditionOf(member('a', { status: 'overdue' }))).toBe('failed')
  expect(conditionOf(member('a', { status: 'failed', ...layer('verifying') }))).toBe('failed')
  expect(conditionOf(member('a', { ...layer('verifying'), health: 'failing' }))).toBe('changing')
  expect(conditionOf(member('a', layer('failed')))).toBe('failing')
  expect(conditionOf(member('a', { health: 'unknown' }))).toBe('unknown')
})

test('filters members by name, version, tag, zone and condition, in natural sort order', () => {
  const fleet = fleetOf([
    member('web-10'),
    member('web-9', { tags: { rack: 'r7' } }),
    member('db-1', { status: 'failed', zone: 'z9', taint: ['hotfix'] }),
  ])
  const names = (text: string, order: 'name' | 'condition' = 'name') =>
    select(fleet, { ...NO_FILTER, text }, order).map(({ name }) => name)
  expect(names('')).toEqual(['db-1', 'web-9', 'web-10'])
  expect(names('WEB')).toEqual(['web-9', 'web-10'])
  expect(names('rack=r7')).toEqual(['web-9'])
  expect(names('shop:v1')).toHaveLength(3)
  expect(names('', 'condition')[0]).toBe('db-1')
  expect(names('tainted')).toEqual(['db-1'])
  expect(select(fleet, { ...NO_FILTER, condition: 'trouble' }, 'name').map(({ name }) => name)).toEqual(['db-1'])
  expect(select(fleet, { ...NO_FILTER, zone: 'z9' }, 'name')).toHaveLength(1)
  expect(select(fleet, { ...NO_FILTER, condition: 'well' }, 'since')).toHaveLength(2)
})

test('the zone map counts each member once and lists the least healthy zones first', () => {
  const fleet = fleetOf()
  const map = mapOf(fleet)
  const cells = map.zones.flatMap(zone => map.groups.flatMap(group => map.cell(zone, group) ?? []))
  expect(
    cells
      .flatMap(({ members }) => members)
      .map(({ id }) => id)
      .sort(),
  ).toEqual([...fleet.members.keys()].sort())
  const sum = (counts: object): number => Object.values(counts).reduce((all, count) => all + count, 0)
  expect(sum(countsOf(fleet.members.values()))).toBe(500)
  const troubled = map.zones.map(zone =>
    map.groups.reduce((all, group) => {
      const counts = map.cell(zone, group)?.counts
      return all + (counts === undefined ? 0 : counts.failed + counts.failing + counts.suspect)
    }, 0),
  )
  expect(troubled).toEqual([...troubled].sort((a, b) => b - a))
  expect(troubled[0]).toBeGreaterThan(0)
})

test('parses generated links back into routes, and shows the apps for an unknown route', () => {
  const filter = { text: 'a b&c', condition: 'failed', zone: 'z/1', group: '' }
  expect(parseRoute(membersLink(filter))).toEqual({ view: 'members', filter })
  expect(parseRoute('#/members/%E0%A4%A')).toEqual({ view: 'members', filter: NO_FILTER })
  expect(parseRoute('#/rollouts/web/shop')).toEqual({ view: 'rollout', name: 'web', app: 'shop' })
  expect(parseRoute('#/rollouts/web')).toEqual({ view: 'rollout', name: 'web' })
  expect(parseRoute(appLink('web', 'shop'))).toEqual({ view: 'app', group: 'web', name: 'shop' })
  expect(parseRoute('#/apps/web')).toEqual({ view: 'apps' })
  expect(parseRoute('#/nothing')).toEqual({ view: 'apps' })
})

test('formats ages, sizes, numbers, addresses and payloads for display', () => {
  expect([0, 61_000, 3_600_000, 200_000_000].map(ageOf)).toEqual(['now', '1 min', '1 h', '2 d'])
  expect([512, 1536, 200 * 1024 ** 2].map(bytesOf)).toEqual(['512 B', '1.5 KiB', '200 MiB'])
  expect([999, 5_000, 1_234_567].map(numberOf)).toEqual(['999', '5\u202f000', '1\u202f234\u202f567'])
  expect(addressOf('/ip6/2001:db8::1/tcp/7946')).toBe('[2001:db8::1]:7946')
  expect(payloadOf(Buffer.from('grün').toString('base64url'))).toBe('grün')
  expect(payloadOf(Buffer.from([0xff, 0xfe]).toString('base64url'))).toBe('2 bytes')
  expect(payloadOf(Buffer.from('\u202eevil').toString('base64url'))).toMatch(/bytes/)
})

test('shows a member that holds a rollout permit as "changing", regardless of its health report', () => {
  const fleet = { members: new Map(['a', 'b'].map(name => [name, member(name)])), whole: true }
  const permits = [
    { node: 'a', kind: 'replace' },
    { node: 'b', kind: 'recover' },
    { node: 'gone', kind: 'replace' },
  ]
  const { members } = withReplacing(fleet, replacingIn([{ permits }] as never))
  expect([...members.values()].map(conditionOf)).toEqual(['changing', 'well'])
})
