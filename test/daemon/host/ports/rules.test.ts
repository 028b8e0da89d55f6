import { expect, test } from 'vitest'
import { fixedPorts, publishedPorts, withoutEphemeral } from '../../../../daemon/host/ports/ranges.ts'
import { rulesOf } from '../../../../daemon/host/ports/rules.ts'

const owning = (...mappings: string[]) => mappings.flatMap(publishedPorts).map(range => ({ range, version: 'v1' }))
const claims = {
  db: { ports: owning('5432:1', '6000-6009:1-10/udp'), uids: [50_002] },
  blog: { ports: owning('80:1'), uids: [33], mayTake: ['blog', 'worker'] },
  worker: { ports: owning('9000:1'), uids: [] },
}
const groups = new Map([['blog', 'a.slice/b.service/restricted-blog']])

test("refuses a restricted app's sockets on the ports of other owners and of the resolver", () => {
  expect(rulesOf(claims, { groups, isNamespace: false }).match(/.*jump.*/g)).toEqual([
    'socket cgroupv2 level 3 "a.slice/b.service/restricted-blog" jump refuse',
    'ip daddr 169.254.53.53 tcp dport 53 jump app0',
    'tcp dport { 5432 } tcp dport != { 80 } jump app0',
    'ip daddr 169.254.53.53 udp dport 53 jump app0',
    'udp dport { 6000-6009 } jump app0',
  ])
})

test('refuses the handshakes that its user answers on those ports', () => {
  expect(rulesOf(claims, { groups, isNamespace: false }).match(/.*skuid.*/g)).toEqual([
    'ip saddr 169.254.53.53 tcp sport 53 meta skuid 33 goto refuse',
    'tcp sport { 5432 } tcp sport != { 80 } meta skuid 33 goto refuse',
  ])
})

test.each([33, 0])('lets an owner answer that has the same user, %i', uid => {
  const shared = { ...claims, db: { ...claims.db, uids: [uid] }, blog: { ...claims.blog, uids: [uid] } }
  expect(rulesOf(shared, { groups, isNamespace: false })).not.toMatch(/5432.*skuid/)
})

test('also tries deeper levels in a cgroup namespace', () => {
  const levels = rulesOf(claims, { groups, isNamespace: true }).match(/(?<= level )\d+/g)
  expect(levels?.map(Number)).toEqual([3, 4, 5, 6, 7, 8, 9, 10, 11])
})

test.each([
  ['50051:80', ['50051-50051']],
  ['8000-8009:8000-8009/udp', ['8000-8009']],
  ['1024-30000:80', []],
  ['32768-60999:32768-60999', []],
  ['30000-65535:30000-65535/udp', ['30000-32767', '61000-65535']],
])('the mapping %s claims %j, so that replies to outgoing connections pass', (mapping, claimed) => {
  const ranges = fixedPorts(mapping).flatMap(range => withoutEphemeral(range, { first: 32_768, last: 60_999 }))
  expect(ranges.map(({ first, last }) => `${first}-${last}`)).toEqual(claimed)
})

test.each(['99999:80', '0:80', '90-80:80', '80:80/sctp'])('ignores the mapping %s, which nft would reject', mapping => {
  expect(publishedPorts(mapping)).toEqual([])
})
