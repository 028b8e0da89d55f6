import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { createDriftMonitor, type MonitoredLayer } from '../../../../daemon/host/drift/index.ts'
import type { DriftMonitorInit } from '../../../../daemon/host/drift/monitor.ts'
import { saveListing, seal, unpackImage } from '../../../../rollout/index.ts'
import { imageLab, LIBRARY } from '../../../rollout/images/listing-support.ts'

const { signal } = new AbortController()
const DRIFT = { files: 1, bytes: 2, differences: [{ path: 'index.html', what: 'content' }], total: 1 }

function monitored(more = {}) {
  const current = { digest: 'd'.repeat(64), directory: '/unused', slot: 'a', since: 1, taints: [] }
  const during = vi.fn(async () => DRIFT)
  const changeTaints = vi.fn()
  const clocks = { now: () => 0, latest: () => 0 }
  const init = { ...clocks, during, note: vi.fn(), log: { warn: vi.fn() }, random: { int: () => 60_000 } }
  const monitor = createDriftMonitor({ ...init, ...more } as unknown as DriftMonitorInit)
  const driver = {
    current: () => ({ ...current }),
    changeTaints,
    settings: () => ({ drift: { every: 60_000, ignore: [] } }),
  }
  monitor.watch({ name: 'site', driver, labelOf: () => 'v1', tainted: vi.fn() } as unknown as MonitoredLayer)
  onTestFinished(() => monitor.stop())
  return { monitor, current, during, changeTaints, compared: () => monitor.report().layers[0]!.compared }
}

test.each(['a', 'b'])(
  "stops reporting the last drift scan's result once the image is reinstalled into slot %s",
  async slot => {
    const { monitor, current, compared } = monitored()
    await monitor.scan(signal)
    expect(compared()).toMatchObject({ total: 1 })
    Object.assign(current, { slot, since: 2 })
    expect(compared()).toBeNull()
  },
)

test('discards a scan if its slot was reinstalled while it ran', async () => {
  const { monitor, current, during, changeTaints, compared } = monitored()
  during.mockImplementationOnce(async () => {
    current.since = 2
    return DRIFT
  })
  await monitor.scan(signal)
  expect(compared()).toBeNull()
  expect(changeTaints).not.toHaveBeenCalled()
})

test("a scheduled scan relies on the slot's listing, and one that an operator asks for reads everything", async () => {
  const { dir, build, source, takeReadBytes } = await imageLab()
  const [digest, directory] = [await build(LIBRARY), join(dir, 'slots/a')]
  mkdirSync(directory, { recursive: true })
  const { changes, listing } = await unpackImage(source, digest, directory, { signal })
  await seal(directory, signal, changes)
  saveListing(join(dir, 'listings/a'), listing)
  const imageBytes = takeReadBytes()

  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  const during = (_: unknown, work: () => unknown) => work()
  const { monitor, current, compared } = monitored({ store: source, during, random: { int: () => 0 } })
  Object.assign(current, { digest, directory })
  await vi.advanceTimersByTimeAsync(1_000)
  vi.useRealTimers()
  await expect.poll(compared).toMatchObject({ total: 0, error: null })
  expect(takeReadBytes()).toBeLessThan(imageBytes / 2)
  await monitor.scan(signal)
  expect(takeReadBytes()).toBe(imageBytes)
})
