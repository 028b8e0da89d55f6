import { expect, onTestFinished, test, vi } from 'vitest'
import { createDriftMonitor, type MonitoredLayer } from '../../../../daemon/host/drift/index.ts'
import type { DriftMonitorInit } from '../../../../daemon/host/drift/monitor.ts'

const { signal } = new AbortController()
const DRIFT = { files: 1, bytes: 2, differences: [{ path: 'index.html', what: 'content' }], total: 1 }

function monitored() {
  const current = { digest: 'd'.repeat(64), directory: '/unused', slot: 'a', since: 1, taints: [] }
  const during = vi.fn(async () => DRIFT)
  const changeTaints = vi.fn()
  const clocks = { now: () => 0, latest: () => 0 }
  const init = { ...clocks, during, note: vi.fn(), log: { warn: vi.fn() }, random: { int: () => 60_000 } }
  const monitor = createDriftMonitor(init as unknown as DriftMonitorInit)
  const driver = { current: () => ({ ...current }), changeTaints, settings: () => ({ drift: { every: 60_000 } }) }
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
