import { expect, test } from 'vitest'
import { missingReplicas, overcommittedHosts, portConflicts } from '../../../../cli/apps/status/misplaced.ts'
import type { AppView } from '../../../../protocol/index.ts'

const worker = (failover: number | null, ...reachable: boolean[]) =>
  ({
    app: 'worker',
    group: 'web',
    placement: { replicas: 2, tags: [], hosts: [], failover },
    hosts: reachable.map(reachable => ({ reachable, digest: 'a'.repeat(64) })),
  }) as unknown as AppView

test('the message about a missing replica says whether failover is automatic', () => {
  expect(missingReplicas(worker(60_000, true, true))).toBeUndefined()
  expect(missingReplicas(worker(60_000, true, false))).toBe(
    'worker in web has 1 of 2 replicas; a replica moves after its host is down for 1m, if another host can take it',
  )
  expect(missingReplicas(worker(null, true, false))).toContain('replicas are not moved automatically')
})

test.each([null, 60_000])(
  'reports too few matching hosts as the reason for an unassigned replica (failover: %s)',
  failover => {
    expect(missingReplicas({ ...worker(failover, true), assigned: 1 })).toBe(
      'worker in web has 1 of 2 replicas; too few available hosts match its placement',
    )
    expect(missingReplicas({ ...worker(failover, true, false), assigned: 2 })).not.toContain('too few')
  },
)

test('the message about a missing replica lists the hosts that have too little memory for it', () => {
  const hosts = [{ name: 'n2', left: 100 * 2 ** 20 }]
  const memory = { needed: 512 * 2 ** 20, full: hosts, overcommitted: [] }
  expect(missingReplicas({ ...worker(60_000, true, false), assigned: 2, memory })).toBe(
    'worker in web has 1 of 2 replicas; no other host has the 512 MiB of memory that a replica needs: n2 has 100 MiB left',
  )
  expect(missingReplicas({ ...worker(null, true, false), assigned: 2, memory })).toContain('failover is set to never')
  expect(overcommittedHosts({ ...worker(null), memory })).toBeUndefined()
  expect(overcommittedHosts({ ...worker(null), memory: { ...memory, overcommitted: hosts } })).toContain('n2 has 100')
})

test("the message about a missing replica does not mention failover if the replica's host is up", () => {
  const view = worker(60_000, true, true)
  expect(missingReplicas({ ...view, hosts: [view.hosts[0], { ...view.hosts[1], digest: null }] })).toBe(
    'worker in web has 1 of 2 replicas',
  )
})

test('promises no move in a group without a quorum', () => {
  for (const view of [worker(60_000, true, false), { ...worker(60_000, true), assigned: 2 }])
    expect(missingReplicas(view, 'no-quorum')).toBe(
      'worker in web has 1 of 2 replicas; no replica can move without a quorum',
    )
  expect(missingReplicas(worker(null, true, false), 'no-quorum')).toContain('failover is set to never')
})

test('advises adding a host if the host of a replica is no longer a member', () => {
  expect(missingReplicas({ ...worker(60_000, true), assigned: 2 })).toContain('add a host or scale the app down')
})

test('names the port and the app that keep a replica off a host, or from serving on one', () => {
  const hosts = [{ name: 'n2', app: 'dns', port: 53, protocol: 'udp' }]
  const waiting = { ...worker(60_000, true, false), assigned: 2, ports: { taken: hosts, blocked: [] } }
  expect(missingReplicas(waiting)).toBe(
    'worker in web has 1 of 2 replicas; other hosts have its port in use: app dns uses port 53/udp on n2',
  )
  expect(portConflicts(waiting)).toBeUndefined()
  expect(portConflicts({ ...waiting, ports: { taken: [], blocked: hosts } })).toBe(
    'worker in web needs a port that is in use: app dns uses port 53/udp on n2',
  )
})
