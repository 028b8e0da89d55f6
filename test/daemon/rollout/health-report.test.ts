import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createHealthReporter, type HealthSources } from '../../../daemon/rollout/health-report.ts'
import type { SelfReport } from '../../../membership/index.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

const RUNNING = {
  state: 'running',
  health: 'passing',
  digest: 'v1',
  wanted: null as string | null,
  progress: 1,
  held: ['v1'],
  weight: 1,
  lacks: '',
  wholeHost: false,
  layer: 'app',
  updated: undefined as number | undefined,
  replaces: undefined as object | undefined,
}
const TO_V2 = { wanted: 'v2', held: ['v1', 'v2'] }
const STEPS = [
  { ...TO_V2, state: 'fetching', progress: 0.5 },
  { ...TO_V2, state: 'waiting' },
  { ...TO_V2, state: 'draining' },
  { ...TO_V2, state: 'starting', digest: 'v2', health: 'unknown' },
  { ...TO_V2, state: 'verifying', digest: 'v2' },
]

/** Creates the health reporter of a one-layer host in a fleet of `alive` members, and discards its initial report. */
async function host(alive: number, imageBytes = 1_000, first: Partial<typeof RUNNING> = {}) {
  const reports: string[] = []
  const hinted = new Set<string>()
  let now = RUNNING
  const setHealthReport = ({ layers: [layer] }: SelfReport) =>
    reports.push(`${layer?.state} ${layer?.digest} ${layer?.health}`)
  const reporter = createHealthReporter({
    members: () => ({ stats: () => ({ alive }), record: () => ({ replaces: now.replaces }), setHealthReport }),
    find: () => ({ status: 'alive' }),
  } as never)
  const status = () => ({
    layer: now.layer,
    ...(now.wholeHost && { wholeHost: true }),
    state: now.state,
    digest: now.digest,
    health: now.health,
    progress: now.progress,
  })
  reporter.setSources({
    layers: [
      {
        name: 'app',
        status,
        health: () => ({ health: now.health }),
        wanted: () => now.wanted,
        isGone: () => now.layer === '',
        holdsPermit: () => ['draining', 'starting', 'verifying'].includes(now.state),
        updatedHosts: () => now.updated,
        isReleasing: () => now.wanted === null,
      },
    ],
    images: { get: () => ({ manifest: { size: imageBytes, release: {} } }), servable: () => now.held },
    hints: { tell: (image: string) => hinted.add(image) },
    replicator: {
      kept: () => [],
      inventory: () => undefined,
      isWhole: (image: string) => image !== now.lacks && (image !== now.wanted || now.progress === 1),
      isFull: () => false,
    },
    services: { states: () => [{ name: 'web', weight: now.weight }], offered: () => undefined },
    promises: { states: () => undefined },
    drift: { taints: () => [] },
    evacuation: { reason: () => undefined },
    troubles: { list: () => [] },
    drains: { report: () => null },
  } as unknown as HealthSources)
  async function change(...states: Partial<typeof RUNNING>[]) {
    for (const state of states) {
      now = { ...RUNNING, ...state }
      reporter.changed()
      await vi.advanceTimersByTimeAsync(1_000)
    }
  }
  await change(first)
  reports.length = 0
  return { reports, hinted, change }
}

test('a host in a large fleet reports only the final result of its update', async () => {
  const { reports, change } = await host(100)
  await change(...STEPS, { ...STEPS[4], wanted: null })
  expect(reports).toEqual(['running v2 passing'])
  await change({ digest: 'v2', held: ['v1', 'v2'] })
  await vi.advanceTimersByTimeAsync(600_000)
  expect(reports).toEqual(['running v2 passing'])
})

test('a host in a three-member fleet reports every step of its update', async () => {
  const { reports, change } = await host(3)
  await change(...STEPS)
  expect(reports).toHaveLength(STEPS.length)
})

test('a host in a large fleet reports an intermediate update step if that step takes a long time', async () => {
  const { reports, change } = await host(100)
  await change(...STEPS.slice(0, 2))
  await vi.advanceTimersByTimeAsync(100_000)
  expect(reports).toEqual(['waiting v1 passing'])
})

test('immediately reports health changes of a layer that is waiting for its update', async () => {
  const { reports, change } = await host(100)
  await change(STEPS[1]!, { ...STEPS[1], health: 'failing' }, STEPS[4]!)
  expect(reports).toEqual(['waiting v1 failing', 'verifying v2 passing'])
})

test('does not report a failed update until the rollback starts', async () => {
  const { reports, change } = await host(100)
  await change({ ...STEPS[3], health: 'failing' }, { ...STEPS[4], health: 'failing' })
  expect(reports).toEqual([])
  await change({ ...STEPS[4], state: 'reverting', health: 'failing' })
  expect(reports).toEqual(['reverting v2 failing'])
})

test('a host reports immediately when one of its services stops taking traffic', async () => {
  const { reports, change } = await host(100)
  await change(STEPS[1]!, { ...STEPS[2], weight: 0 })
  expect(reports).toEqual(['draining v1 passing'])
})

test('a host advertises a small image only once it is fully downloaded, and only to its neighbours', async () => {
  const { reports, hinted, change } = await host(100)
  await change(STEPS[0]!)
  expect([...hinted]).toEqual([])
  await change(STEPS[1]!)
  expect({ reports, hinted: [...hinted] }).toEqual({ reports: [], hinted: ['v2'] })
})

test('gossips only one health report during a large download', async () => {
  const { reports, change } = await host(100, 2 ** 30)
  await change(STEPS[0]!, { ...STEPS[0], progress: 0.6 }, STEPS[1]!)
  expect(reports).toEqual(['fetching v1 passing'])
})

test('does not send a health report if the host has only fetched a manifest or is waiting to download', async () => {
  const { reports, change } = await host(100)
  await change({ held: TO_V2.held, lacks: 'v2' }, { ...TO_V2, state: 'empty', health: 'unknown', lacks: 'v2' })
  expect(reports).toEqual([])
})

test('delays reporting the `waiting` state for five minutes while other hosts keep updating', async () => {
  const { reports, change } = await host(20)
  const waiting = Array.from({ length: 310 }, (_, updated) => ({ ...STEPS[1], updated }))
  await change(...waiting.slice(0, 290))
  expect(reports).toEqual([])
  await change(...waiting.slice(290))
  expect(reports).toEqual(['waiting v1 passing'])
})

test('reports a stuck download even while the rollout progresses', async () => {
  const { reports, change } = await host(20)
  await change(...Array.from({ length: 20 }, (_, updated) => ({ ...STEPS[0], updated })))
  expect(reports).toEqual(['fetching v1 passing'])
})

test('resets the timer for reporting a slow update when the host starts unpacking the image', async () => {
  const { reports, change } = await host(20)
  await change(...Array(12).fill(STEPS[0]), ...Array(12).fill({ ...STEPS[0], progress: 1 }))
  expect(reports).toEqual([])
})

test('a host reports only the result, not each step, when a rollout first installs an app', async () => {
  const { reports, change } = await host(100, 1_000, { layer: '' })
  await change(...STEPS.map(step => ({ ...step, updated: 0 })), { ...STEPS[4], wanted: null })
  expect(reports).toEqual(['running v2 passing'])
})

test('a host that replaces another host reports a new layer as soon as it starts fetching the image', async () => {
  const { reports, change } = await host(100, 1_000, { layer: '' })
  await change({ ...STEPS[0], health: 'unknown', updated: 0, replaces: { node: 'predecessor' } })
  expect(reports).toEqual(['fetching v1 unknown'])
})

test('a host that is not part of a rollout reports a new layer immediately', async () => {
  const { reports, change } = await host(100, 1_000, { layer: '' })
  await change({ ...STEPS[0], health: 'unknown' }, STEPS[3]!)
  expect(reports).toEqual(['fetching v1 unknown'])
})

test('before it reboots, a host reports that it is replacing its operating system', async () => {
  const { reports, change } = await host(100, 1_000, { wholeHost: true })
  await change(...STEPS.slice(0, 3).map(step => ({ ...step, wholeHost: true })))
  expect(reports).toEqual(['draining v1 passing'])
})
