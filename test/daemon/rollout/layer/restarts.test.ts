import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { withRestarts } from '../../../../daemon/rollout/layer/restarts.ts'
import { image, knownPlans, NODES } from '../../../rollout/ledger/fixtures.ts'
import { group, placedOn } from '../../../rollout/ledger/group.ts'

const AFTER_MS = 30_000
const DEADLINE_MS = 200_000
const HOUR = 3_600_000

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

/** A program of an app with a failover time of one minute. It has passed its check, and now fails it. */
function failing(change: object = {}, ledger = group().roll('v1', placedOn(NODES[0]!))) {
  const host = {
    health: 'passing',
    state: 'running',
    isDrained: false,
    isLoading: false,
    taints: [],
    settings: {},
    ...change,
  }
  const steps: string[] = []
  let changed = (): void => undefined
  const driver = {
    pids: async () => [],
    state: () => ({ state: 'running', pid: 2 ** 30 }),
    current: () => ({ digest: ledger.plan().body.image, slot: 'a', taints: host.taints }),
    settings: () => host.settings,
    health: () => ({ health: host.health, reason: 'check http: timed out' }),
    onHealth: (listener: () => void) => (changed = listener),
    restartIfFailing: async () => steps.push('restart') > 0,
    stop: async () => undefined,
  }
  const watched = withRestarts(driver as never, {
    layer: 'app',
    ledger: { known: () => ledger.value, plans: { get: knownPlans } as never },
    group: () => 'web',
    state: () => host.state as never,
    isHostDrained: () => host.isDrained,
    isLoadingDump: () => host.isLoading,
    collect: async () => void steps.push('evidence'),
    note: ({ kind }) => void steps.push(kind),
    log: { warn: () => undefined } as never,
  })
  watched.onHealth(() => undefined)
  changed()
  host.health = 'failing'
  changed()
  return { host, steps, watched }
}

async function restartsAfter(ms: number, steps: string[]): Promise<void> {
  await vi.advanceTimersByTimeAsync(ms - 1)
  expect(steps).toEqual([])
  await vi.advanceTimersByTimeAsync(1_001)
  expect(steps).toEqual(['evidence', 'restart', 'restarted'])
}

test('evidence is saved before a restart, and the warning lasts an hour', async () => {
  const { host, steps, watched } = failing()
  await restartsAfter(AFTER_MS, steps)
  host.health = 'passing'
  expect(await watched.warnings!()).toEqual([expect.stringContaining('kept failing check http: timed out')])
  await vi.advanceTimersByTimeAsync(HOUR)
  expect(await watched.warnings!()).toEqual([])
})

test.each([
  ['its host is drained', { isDrained: true }, { isDrained: false }],
  ['it is drained for an update', { state: 'draining' }, { state: 'running' }],
  ['a rollout verifies it', { state: 'verifying' }, { state: 'running' }],
  ['a dump is loaded into it', { isLoading: true }, { isLoading: false }],
  ['a hotfix is open', { taints: [{ why: 'hotfix' }] }, { taints: [] }],
  ['its settings say never', { settings: { restartAfter: 'never' } }, { settings: {} }],
])('a program is not restarted while %s', async (_, during, after) => {
  const { host, steps } = failing(during)
  await vi.advanceTimersByTimeAsync(10 * AFTER_MS)
  Object.assign(host, after)
  await restartsAfter(AFTER_MS, steps)
})

test('a release that is still being rolled out gets the whole deadline', async () => {
  const ledger = group().roll('v1', { ...placedOn(NODES[0]!), deadline: DEADLINE_MS })
  expect(ledger.start('v2', { roster: [NODES[0]!] }).plan().body.image).toBe(image('v2'))
  await restartsAfter(DEADLINE_MS, failing({}, ledger).steps)
})

test('an app without a failover time is restarted only if its settings say so', async () => {
  const [unasked, asked] = [{}, { restartAfter: 90_000 }].map(settings => failing({ settings }, group().roll('v1')))
  await restartsAfter(90_000, asked!.steps)
  expect(unasked!.steps).toEqual([])
})

test('a driver that has stopped restarts nothing', async () => {
  const { steps, watched } = failing()
  await watched.stop({ leaveRunning: true })
  await vi.advanceTimersByTimeAsync(HOUR)
  expect(steps).toEqual([])
})
