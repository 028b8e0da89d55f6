import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createHealthReporter, type HealthSources } from '../../../daemon/rollout/health-report.ts'
import type { SelfVitals } from '../../../membership/index.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

test("a layer's steps up to its permit are told with what comes next, everything else at once", async () => {
  const told: string[] = []
  let state = 'running'
  let health = 'passing'
  const vitals = createHealthReporter({
    members: () => ({
      stats: () => ({ alive: 3 }),
      record: () => ({}),
      setVitals: (said: SelfVitals) => told.push(`${said.layers[0]!.state} ${said.health}`),
    }),
  } as never)
  const none = () => []
  vitals.setSources({
    layers: [
      {
        status: () => ({ layer: 'app', state, progress: null }),
        health: () => ({ health }),
        wanted: () => null,
        isGone: () => false,
      },
    ],
    images: { get: () => undefined, servable: none },
    replicator: { kept: none, inventory: () => undefined, isWhole: () => false, isFull: () => false },
    services: { states: () => undefined, offered: () => undefined },
    promises: { states: () => undefined },
    drift: { taints: none },
    evacuation: { reason: () => undefined },
    drains: { report: () => null },
  } as unknown as HealthSources)
  const change = async (to: string, well = 'passing'): Promise<void> => {
    state = to
    health = well
    vitals.changed()
    await vi.advanceTimersByTimeAsync(1)
  }
  await change('running')
  await change('fetching')
  await change('staged')
  expect(told).toEqual(['running passing'])
  await vi.advanceTimersByTimeAsync(3_000)
  expect(told).toEqual(['running passing', 'staged passing'])
  await change('waiting')
  await change('draining')
  await change('running', 'failing')
  expect(told.slice(2)).toEqual(['draining passing', 'running failing'])
  await vi.advanceTimersByTimeAsync(10_000)
  expect(told).toHaveLength(4)
})
