import { expect, test } from 'vitest'
import { answer } from '../../../../daemon/api/dns/answer.ts'
import { respond } from '../../../../daemon/api/dns/packets.ts'
import type { MemberSnapshot } from '../../../../membership/index.ts'
import { type Address, seededRandom } from '../../../../protocol/index.ts'
import { addressOf, queryFor, read, WEB, webHosts } from './support.ts'

const random = seededRandom(1)
const inGroups = (...groups: string[]) => webHosts(groups.length, index => ({ group: groups[index]! }))
const ask = (members: readonly MemberSnapshot[], name: string, type = 'A') =>
  read(respond(queryFor(name, type), 'tcp', question => answer(question, members, random)))

test("returns one group's instances for a group-qualified name, and all instances otherwise", () => {
  const fleet = inGroups('prod', 'prod', 'staging')
  expect(ask(fleet, 'web.service.prod.fleet').data.sort()).toEqual([addressOf(0), addressOf(1)])
  expect(ask(fleet, 'WEB.service.Staging.fleet').data).toEqual([addressOf(2)])
  expect(ask(fleet, 'web.service.fleet').data).toHaveLength(3)
})

test('accepts a group qualifier in every form of DNS name', () => {
  const fleet = webHosts(2, index => ({
    group: ['prod', 'staging'][index]!,
    addresses: [`/ip6/fd00::${index + 1}/tcp/7946`] as Address[],
  }))
  expect(ask(fleet, 'web.service.staging.fleet', 'AAAA').data).toEqual(['fd00::2'])
  for (const name of ['web.service.staging.fleet', '_web._tcp.service.staging.fleet'])
    expect(ask(fleet, name, 'SRV')).toMatchObject({
      data: [{ port: 8080, target: `${fleet[1]!.id}.node.fleet` }],
      additionals: [{ data: 'fd00::2' }],
    })
  expect(ask(fleet, 'n1.node.staging.fleet', 'AAAA').data).toEqual(['fd00::2'])
  for (const name of ['n1.node.prod.fleet', '_web._udp.service.staging.fleet']) expect(ask(fleet, name).rcode).toBe(3)
})

test('does not fall back to another group when a group has no available instance', () => {
  const services = [[WEB], [{ ...WEB, weight: 0 }], []]
  const fleet = webHosts(3, index => ({ group: ['prod', 'staging', 'lb'][index]!, services: services[index]! }))
  expect(ask(fleet, 'web.service.staging.fleet')).toMatchObject({ rcode: 0, data: [] })
  expect(ask(fleet, 'web.service.lb.fleet')).toMatchObject({ rcode: 3, data: [] })
  expect(ask(fleet, 'web.service.typo.fleet')).toMatchObject({ rcode: 3, data: [] })
})

test('returns NODATA, not NXDOMAIN, for a partial name such as service.GROUP.fleet', () => {
  const fleet = inGroups('prod.eu')
  for (const name of ['eu', 'prod.eu', 'service.prod.eu', '_tcp.service.prod.eu', 'node.prod.eu'])
    expect(ask(fleet, `${name}.fleet`), name).toMatchObject({ rcode: 0, data: [] })
  for (const name of ['prod', 'service.eu', 'web.service.eu']) expect(ask(fleet, `${name}.fleet`).rcode, name).toBe(3)
})

test('distinguishes group names with dots, underscores, capitals or reserved labels', () => {
  const groups = ['eu', 'prod.eu', 'my_group', 'node', 'service', 'Prod', 'prod']
  for (const [index, group] of groups.entries())
    expect(ask(inGroups(...groups), `web.service.${group}.fleet`).data, group).toEqual([addressOf(index)])
})
