import { expect, onTestFinished, test, vi } from 'vitest'
import { pause } from '../../../../daemon/base/time-limit.ts'
import { createSourcePool } from '../../../../daemon/images/transfer/source-pool.ts'
import { FleetError, millis, seededRandom } from '../../../../protocol/index.ts'
import { nodeNumber } from '../../../membership/support.ts'
import { quiet } from '../../network/support.ts'

/** Starts a download from six linked providers that do not answer in time. The first does once `state.isBack` is set. */
function downloadAmongDevices({ areActive }: { areActive: boolean }) {
  vi.useFakeTimers()
  const stop = new AbortController()
  const providers = [2, 3, 4, 5, 6, 7].map(nodeNumber)
  const state = { isBack: false, dials: 0 }
  const isUp = (peer: string): boolean => state.isBack && peer === providers[0]
  const network = {
    self: nodeNumber(1),
    links: () => providers,
    silentFor: (peer: string) => (areActive || isUp(peer) ? 0 : Number.POSITIVE_INFINITY),
    async openChannel(peer: string, _service: string, { signal }: { signal: AbortSignal }) {
      state.dials += 1
      while (!isUp(peer)) {
        await pause(1_000, signal)
        if (signal.aborted) throw new FleetError('timeout', 'no answer')
      }
      return { peer }
    },
  }
  const pool = createSourcePool(
    {
      image: { digest: 'image' },
      network,
      pacer: { free: false },
      log: quiet,
      random: seededRandom(1),
      providers: () => providers,
      isNear: () => true,
      isSeed: () => true,
      now: () => millis(Date.now()),
    },
    {
      swarm: { asked: () => ({ bytes: 0, chunks: 0 }), progress: () => ({ done: 0, total: 100_000 }) },
      signal: stop.signal,
      sourceOf: () => ({ ended: new Promise(() => {}), close() {} }),
      input() {},
      rescan() {},
    },
  )
  onTestFinished(() => {
    pool.close()
    stop.abort()
    vi.useRealTimers()
  })
  pool.start()
  return { state, pool }
}

test.each([20, 45, 100, 170, 400, 1_000])(
  'after %i s offline, a device connects to the provider that it hears within seconds',
  async seconds => {
    const { state, pool } = downloadAmongDevices({ areActive: false })
    await vi.advanceTimersByTimeAsync(seconds * 1_000)
    state.isBack = true
    await vi.advanceTimersByTimeAsync(2_000)
    expect([...pool.sources.keys()]).toEqual([nodeNumber(2)])
  },
)

test('dials providers that are active but slow no more often than once in 30 s', async () => {
  const { state } = downloadAmongDevices({ areActive: true })
  await vi.advanceTimersByTimeAsync(600_000)
  expect(state.dials).toBeLessThanOrEqual(20)
})
