import { expect, test } from 'vitest'
import { answer } from '../../../../daemon/api/dns/answer.ts'
import { respond, type Transport } from '../../../../daemon/api/dns/packets.ts'
import type { MemberSnapshot } from '../../../../membership/index.ts'
import { type Address, seededRandom } from '../../../../protocol/index.ts'
import { addressOf, queryFor, read, webHosts } from './support.ts'

const NAME = 'web.service.fleet'
const random = seededRandom(1)
const send = (members: readonly MemberSnapshot[], query: Buffer, transport: Transport = 'udp', self = 'self') =>
  respond(query, transport, question => answer(question, members, random, self))!

test('name compression fits 74 addresses into a 1,232-byte UDP response', () => {
  const response = send(webHosts(74), queryFor(NAME, 'A', 1232))
  expect(response.byteLength).toBeLessThanOrEqual(1232)
  expect(read(response)).toMatchObject({ truncated: false, data: { length: 74 } })
  expect(new Set(read(response).answers.map(({ name }) => name))).toEqual(new Set([NAME]))
})

test.each([
  [512, 'udp', 29],
  [1232, 'udp', 74],
  [8192, 'udp', 74],
  [8192, 'local-udp', 256],
] as const)(
  'with EDNS size %i over %s, returns %i of 4,096 addresses without setting the TC bit',
  (size, transport, length) => {
    const response = send(webHosts(4096), queryFor(NAME, 'A', size), transport)
    expect(response.byteLength).toBeLessThanOrEqual(size)
    expect(read(response)).toMatchObject({ truncated: false, data: { length } })
  },
)

test('truncates a large UDP answer to a subset of the TCP answer and sets TC if the client lacks EDNS', () => {
  const fleet = webHosts(4096)
  const [short, long] = [read(send(fleet, queryFor(NAME))), read(send(fleet, queryFor(NAME), 'tcp'))]
  expect(short).toMatchObject({ truncated: true, data: { length: 29 } })
  expect(long).toMatchObject({ truncated: false, data: { length: 256 } })
  expect(long.data).toEqual(expect.arrayContaining(short.data))
})

test('if not all instances fit, returns the same subset each time and replaces only instances that leave', () => {
  const fleet = webHosts(200)
  const ask = (members: readonly MemberSnapshot[]) => read(send(members, queryFor(NAME, 'A', 1232))).data
  const [first, second] = [ask(fleet), ask(fleet.toReversed())]
  expect(second).not.toEqual(first)
  expect(second.toSorted()).toEqual(first.toSorted())
  const after = ask(fleet.filter((_, index) => addressOf(index) !== first[0]))
  expect(first.filter(address => !after.includes(address))).toEqual([first[0]])
})

test('if not all instances fit in an answer, the answers of different hosts together cover all of them', () => {
  const fleet = webHosts(200)
  const given = fleet.slice(0, 30).flatMap(({ id }) => read(send(fleet, queryFor(NAME, 'A', 1232), 'udp', id)).data)
  expect(new Set(given).size).toBe(200)
})

test.each(['udp', 'local-udp', 'tcp'] as const)('SRV targets sent over %s are uncompressed and have A records', by => {
  const fleet = webHosts(300, index => ({
    addresses: [`/ip4/${addressOf(index)}/tcp/1`, `/ip6/fd00::${index + 1}/tcp/1`] as Address[],
  }))
  const response = Buffer.from(send(fleet, queryFor(NAME, 'SRV', 8192), by))
  const { data, additionals, truncated } = read(response)
  expect([data.length, truncated]).toEqual({ udp: [11, true], 'local-udp': [82, true], tcp: [256, false] }[by])
  for (const { target } of data as { target: string }[]) {
    const index = fleet.findIndex(({ id }) => target.startsWith(id))
    expect(additionals).toContainEqual(expect.objectContaining({ name: target, data: addressOf(index) }))
    // The target name must be uncompressed, because Go's resolver before 1.23 rejects compressed SRV targets.
    expect(response.includes(`${fleet[index]!.id}\x04node\x05fleet\0`)).toBe(true)
  }
})

test('an AAAA answer lists all IPv6 instances of a service, even if most instances use IPv4', () => {
  const fleet = webHosts(4096, index => (index < 3 ? { addresses: [`/ip6/fd00::${index + 1}/tcp/1` as Address] } : {}))
  expect(read(send(fleet, queryFor(NAME, 'AAAA'))).data.sort()).toEqual(['fd00::1', 'fd00::2', 'fd00::3'])
})
