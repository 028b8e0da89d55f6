import { expect, test } from 'vitest'
import { decodeGossip } from '../../../membership/state/frames.ts'
import type { SelfReport } from '../../../membership/state/types.ts'
import { createLocalNode } from '../../../membership/sync/local-node.ts'
import { bench } from '../support.ts'

const well: SelfReport = { health: 'passing', reason: '', layers: [], images: [], taint: [] }

test('publishes a health report only when it changes', () => {
  const one = bench()
  const told = (healthReport: SelfReport): number =>
    [...one.give({ type: 'health-report', healthReport }), ...one.pass(5_000)].filter(
      effect => effect.type === 'publish' && decodeGossip(effect.message)[0] === 'vitals',
    ).length
  // The first report is always published.
  expect(told({ ...well, health: 'unknown' })).toBe(1)
  expect(told({ ...well })).toBe(1)
  expect(told({ ...well, layers: [] })).toBe(0)
  expect(told({ ...well, taint: ['ssh'] })).toBe(1)
  expect(told({ ...well })).toBe(1)
})

test.each([
  ['intermittent', 'v2', 500],
  ['intermittent', 'v1', 2_000],
  ['cloud', 'v2', 2_000],
])('only an intermittent device reports an image change immediately (%s, from v1 to %s)', (kind, digest, dueAt) => {
  const profile = { reportInterval: 2_000, announceInterval: 60_000 }
  const node = createLocalNode({ record: { class: kind }, now: 0, profile, sign: () => undefined } as never)
  node.setHealthReport(0 as never, { layers: [{ digest: 'v1', state: 'fetching' }] } as never)
  node.signDue(0 as never)
  node.setHealthReport(500 as never, { layers: [{ digest, state: 'running' }] } as never)
  expect(node.nextAt()).toBe(dueAt)
})

test.each([
  { change: 'is withdrawn', service: { weight: 0, health: 'passing' }, dueAt: 500 },
  { change: 'only changes its health', service: { weight: 1, health: 'failing' }, dueAt: 2_000 },
])('the next health report is due at $dueAt ms if a service $change', ({ service, dueAt }) => {
  const profile = { reportInterval: 2_000 }
  const node = createLocalNode({ record: { class: 'cloud' }, now: 0, profile, sign: () => undefined } as never)
  node.setHealthReport(0 as never, { ...well, services: [{ name: 'web', weight: 1, health: 'passing' }] })
  node.signDue(0 as never)
  node.setHealthReport(500 as never, { ...well, services: [{ name: 'web', ...service }] } as never)
  expect(node.nextAt()).toBe(dueAt)
})

test('reports without delay that a drained service is available again', () => {
  const profile = { reportInterval: 2_000 }
  const node = createLocalNode({ record: { class: 'cloud' }, now: 0, profile, sign: () => undefined } as never)
  const dueAfter = (now: number, weight: number, health: string): number => {
    node.setHealthReport(now as never, { ...well, services: [{ name: 'web', weight, health }] } as never)
    const due = node.nextAt()
    node.signDue(now as never)
    return due
  }
  dueAfter(0, 1, 'passing')
  dueAfter(100, 0, 'passing')
  expect(dueAfter(200, 1, 'unknown')).toBe(2_100)
  expect(dueAfter(300, 1, 'passing')).toBe(300)
  dueAfter(400, 1, 'failing')
  expect(dueAfter(500, 1, 'passing')).toBe(2_300)
})
