import { expect, test } from 'vitest'
import { filterOf, type MemberFilter, memberRecord, recordsOf } from '../../../../daemon/api/serf/members.ts'
import type { MemberSnapshot } from '../../../../membership/index.ts'
import { type Address, generateKeyPair, nodeIdOf } from '../../../../protocol/index.ts'
import { memberView } from '../../../support/members.ts'

const filtered = async (members: MemberSnapshot[], filter: MemberFilter): Promise<MemberSnapshot[]> =>
  members.filter(await filterOf(filter))
const names = (list: { name: string }[]): string[] => list.map(({ name }) => name)
const node = nodeIdOf(generateKeyPair().publicKey)
const all = { tags: {}, status: '', name: '' }

test("encodes a member's first IP address in 4 or 16 bytes", () => {
  const at = (...addresses: string[]) => memberRecord(memberView('a', { addresses: addresses as Address[] }))
  expect(at('/ip4/192.0.2.7/tcp/7946')).toMatchObject({ Addr: Uint8Array.of(192, 0, 2, 7), Port: 7946 })
  expect(at('/dns/a.example/tcp/1', '/ip6/2001:db8::7/tcp/2')).toMatchObject({
    Addr: new Uint8Array(Buffer.from('20010db8000000000000000000000007', 'hex')),
    Port: 2,
  })
  expect(at('/dns/a.example/tcp/1')).toMatchObject({ Addr: new Uint8Array(16), Port: 1 })
  // An address format from a newer version must not break the member list.
  expect(at('/x', '/ip4/10.0.0.1/udp/7946/quic-v1')).toMatchObject({ Addr: new Uint8Array(16), Port: 0 })
  expect(at()).toMatchObject({ Addr: new Uint8Array(16), Port: 0 })
  const relayed = `/ip4/192.0.2.1/tcp/7946/p2p/${node}/p2p-circuit`
  expect(at('/dns/edge.example/tcp/7946', relayed)).toMatchObject({ Addr: new Uint8Array(16), Port: 7946 })
  expect(at(relayed)).toMatchObject({ Addr: new Uint8Array(16), Port: 0 })
})

test('matches member filters as anchored RE2 expressions', async () => {
  const fleet = [
    memberView('web-1', { tags: { role: 'web' } }),
    memberView('web-10', { tags: { role: 'webserver' } }),
    memberView('db-1', { status: 'failed' }),
  ]
  expect(names(await filtered(fleet, { ...all, name: 'web-1' }))).toEqual(['web-1'])
  expect(names(await filtered(fleet, { ...all, name: 'db-1|web-1' }))).toEqual(['web-1', 'db-1'])
  expect(names(await filtered(fleet, { ...all, name: '(?i)WEB-\\d+' }))).toEqual(['web-1', 'web-10'])
  expect(names(await filtered(fleet, { ...all, tags: { role: 'web' } }))).toEqual(['web-1'])
  expect(names(await filtered(fleet, { ...all, tags: { role: '' } }))).toEqual(['db-1'])
  expect(names(await filtered(fleet, { ...all, status: 'alive' }))).toEqual(['web-1', 'web-10'])
  await expect(filtered(fleet, { ...all, name: '[' })).rejects.toThrow('missing closing ]')
  await expect(filtered(fleet, { ...all, name: 'a'.repeat(513) })).rejects.toThrow('at most 512')
  await expect(filtered(fleet, { ...all, name: '(a{0,30}){0,30}' })).rejects.toThrow('combined patterns are too large')
})

test("maps member statuses to Serf's status names", () => {
  const told = (['alive', 'suspect', 'away', 'overdue', 'left', 'failed'] as const).map(
    status => memberRecord(memberView('a', { status })).Status,
  )
  expect(told).toEqual(['alive', 'alive', 'alive', 'failed', 'left', 'failed'])
})

test('evaluates a pathological regular expression without catastrophic backtracking', async () => {
  const [found] = await filtered([memberView('a'.repeat(100))], { ...all, name: '(a+)+(a+)+(a+)+(a+)+b?' })
  expect(found).toBeDefined()
  expect(await filtered([memberView('a'.repeat(100))], { ...all, name: '(a+)+(a+)+(a+)+(a+)+b' })).toEqual([])
})

test('lists a large fleet in order without blocking the event loop', async () => {
  const fleet = Array.from({ length: 1_000 }, (_, i) => memberView(`n${i}`))
  let over = false
  let turns = 0
  const counting = (): void => {
    turns += 1
    if (!over) setImmediate(counting)
  }
  setImmediate(counting)
  const records = await recordsOf(fleet, await filterOf({ ...all, name: 'n\\d*[02468]' }))
  over = true
  expect(records.map(({ Name }) => Name)).toEqual(fleet.filter((_, i) => i % 2 === 0).map(({ name }) => name))
  expect(turns).toBeGreaterThan(1)
})
