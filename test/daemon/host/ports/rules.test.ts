import { expect, test } from 'vitest'
import { publishedPorts } from '../../../../daemon/host/ports/ranges.ts'
import { rulesOf } from '../../../../daemon/host/ports/rules.ts'

const owning = (...mappings: string[]) => mappings.flatMap(publishedPorts).map(range => ({ range, version: 'v1' }))
const claims = {
  db: { ports: owning('5432:1', '6000-6009:1-10/udp') },
  blog: { ports: owning('80:1'), mayTake: ['blog', 'worker'] },
  worker: { ports: owning('9000:1') },
}
const groups = new Map([['blog', 'a.slice/b.service/restricted-blog']])

test("refuses a restricted app's sockets on the ports of other owners and of the resolver", () => {
  const socket = 'socket cgroupv2 level 3 "a.slice/b.service/restricted-blog"'
  expect(rulesOf(claims, { groups, isNamespace: false }).match(/.*socket.*/g)).toEqual([
    `ip daddr 169.254.53.53 tcp dport 53 ${socket} reject with tcp reset`,
    `tcp dport { 5432-5432 } tcp dport != { 80-80 } ${socket} reject with tcp reset`,
    `ip daddr 169.254.53.53 udp dport 53 ${socket} reject`,
    `udp dport { 6000-6009 } ${socket} reject`,
  ])
})

test('also tries deeper levels in a cgroup namespace', () => {
  const levels = rulesOf(claims, { groups, isNamespace: true }).match(/(?<=5432.* level )\d+/g)
  expect(levels?.map(Number)).toEqual([3, 4, 5, 6, 7, 8, 9, 10, 11])
})

test.each(['99999:80', '0:80', '90-80:80', '80:80/sctp'])('ignores the mapping %s, which nft would reject', mapping => {
  expect(publishedPorts(mapping)).toEqual([])
})
