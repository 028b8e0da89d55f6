import { expect, test } from 'vitest'
import { staleFlows } from '../../../../daemon/host/private-network/flows.ts'
import { parseSubnet } from '../../../../protocol/input/ipv4.ts'

const flow = (to: string, port: number, answeredBy = to, state = '') =>
  `udp      17 29 src=192.0.2.9 dst=${to} sport=5555 dport=${port} ${state}src=${answeredBy} dst=192.0.2.9 sport=${port} dport=5555 mark=0 use=1`

test('only flows to a stopped instance, and those older than their published port, are deleted', () => {
  const listing = [
    flow('10.63.240.1', 8125, '10.48.1.18', '[UNREPLIED] '),
    flow('192.0.2.1', 8125, '10.48.1.18'),
    flow('192.0.2.1', 8125, '10.48.1.19'),
    flow('192.0.2.1', 8125),
    flow('192.0.2.1', 7946),
    flow('192.0.2.2', 8125),
    flow('192.0.2.1', 53, '172.17.0.2'),
    flow('10.48.1.34', 53),
  ].join('\n')
  const targets = {
    range: parseSubnet('10.48.0.0/12'),
    instances: ['10.48.1.19'],
    forwards: [{ protocol: 'udp', first: 8125, count: 1, target: 8125 }],
    hostAddresses: ['192.0.2.1'],
  }
  expect(staleFlows(listing, targets)).toEqual([
    '--dst-nat --reply-src 10.48.1.18',
    '--reply-src 192.0.2.1 --orig-port-dst 8125',
  ])
})

test('an unanswered TCP connection to a stopped instance is deleted', () => {
  const attempt = (to: string): string =>
    `tcp 6 117 SYN_SENT src=10.48.2.18 dst=10.63.240.1 sport=33042 dport=80 [UNREPLIED] src=${to} dst=10.48.2.18 sport=80 dport=33042 mark=0 use=1`
  const targets = { range: parseSubnet('10.48.0.0/12'), instances: ['10.48.1.19'], forwards: [], hostAddresses: [] }
  expect(staleFlows(['10.48.1.18', '10.48.1.19'].map(attempt).join('\n'), targets)).toEqual([
    '--dst-nat --reply-src 10.48.1.18',
  ])
})
