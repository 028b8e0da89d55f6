import { expect, test } from 'vitest'
import { missingReplicas } from '../../../cli/apps/misplaced.ts'
import type { AppView } from '../../../protocol/index.ts'

const worker = (failover: number | null, ...reachable: boolean[]) =>
  ({
    app: 'worker',
    group: 'web',
    placement: { replicas: 2, tags: [], hosts: [], failover },
    hosts: reachable.map(reachable => ({ reachable, digest: 'a'.repeat(64) })),
  }) as unknown as AppView

test('an app with too few replicas says whether they move by themselves', () => {
  expect(missingReplicas(worker(60_000, true, true))).toBeUndefined()
  expect(missingReplicas(worker(60_000, true, false))).toBe(
    'worker in web has 1 of 2 replicas; a replica moves after its host is down for 1m, if another host can take it',
  )
  expect(missingReplicas(worker(null, true, false))).toContain('a replica does not move by itself')
})

test.each([null, 60_000])('a replica that no host can take is not blamed on a failover of %s', failover => {
  expect(missingReplicas({ ...worker(failover, true), assigned: 1 })).toBe(
    'worker in web has 1 of 2 replicas; too few hosts in service match its placement',
  )
  expect(missingReplicas({ ...worker(failover, true, false), assigned: 2 })).not.toContain('too few')
})
