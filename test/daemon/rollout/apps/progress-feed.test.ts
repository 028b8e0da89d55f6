import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { pause } from '../../../../daemon/base/time-limit.ts'
import { createProgressFeed } from '../../../../daemon/rollout/apps/progress-feed.ts'
import { FleetError, type NodeId } from '../../../../protocol/index.ts'
import { image, NODES } from '../../../rollout/ledger/fixtures.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

const [FOLLOWER, HOST] = NODES as [NodeId, NodeId]

function following() {
  const handlers = new Map<string, (from: NodeId, body: Uint8Array) => Uint8Array>()
  const requests: string[] = []
  const link = { isUp: true, delayMs: 0 }
  const networkOf = (self: NodeId) => ({
    self,
    serve: (service: string, handler: never) => handlers.set(`${self} ${service}`, handler),
    async request(to: NodeId, service: string, body: Uint8Array, options: { signal: AbortSignal }) {
      requests.push(service)
      if (link.delayMs > 0) await pause(link.delayMs, options.signal)
      if (options.signal.aborted) throw new FleetError('timeout', 'no answer in time')
      if (!link.isUp) throw new FleetError('unavailable', 'the link is down')
      return handlers.get(`${to} ${service}`)!(self, body)
    },
  })
  let steps: object[] = []
  const layer = {
    name: 'shop',
    progress: () => ({ plan: image('plan'), progress: { steps, problem: null, failure: null } }),
  }
  createProgressFeed(networkOf(HOST) as never, [layer] as never)
  const feed = createProgressFeed(networkOf(FOLLOWER) as never, [])
  return {
    requests,
    link,
    step(seq: number, stage: string, reason = '') {
      steps = [{ seq, stage, reason, at: 0 }]
    },
    read: async (occasion = '', epoch = 1) =>
      (await feed.read({ id: HOST, epoch }, 'shop', () => occasion)).progress.steps.at(-1),
  }
}

test('subscribes to a host once and then receives its progress by push', async () => {
  const { requests, step, read } = following()
  await read()
  for (const [at, stage] of ['fetching', 'waiting', 'checking'].entries()) {
    step(at + 1, stage)
    await vi.advanceTimersByTimeAsync(3_000)
    expect(await read()).toMatchObject({ stage })
  }
  expect(requests).toEqual(['progress-subscribe', 'progress', 'progress', 'progress'])
})

test("throttles progress updates when only a step's reason text changes", async () => {
  const { requests, step, read } = following()
  step(1, 'waiting')
  await read()
  for (let second = 0; second < 12; second++) {
    step(1, 'waiting', `place ${second}`)
    await vi.advanceTimersByTimeAsync(1_000)
  }
  expect(requests).toEqual(['progress-subscribe', 'progress', 'progress'])
})

test('retries a progress update that could not be delivered', async () => {
  const { link, step, read } = following()
  await read()
  link.isUp = false
  step(1, 'starting')
  await vi.advanceTimersByTimeAsync(1_000)
  link.isUp = true
  await vi.advanceTimersByTimeAsync(6_000)
  expect(await read()).toMatchObject({ stage: 'starting' })
})

test("resubscribes once when a host's rollout outcome changes or the host restarts", async () => {
  const { requests, read } = following()
  for (const occasion of ['', 'failed', 'failed', '']) await read(occasion)
  expect(requests).toHaveLength(2)
  await read('', 2)
  expect(requests).toHaveLength(3)
})

test('a host stops pushing progress after its subscription expires', async () => {
  const { requests, step, read } = following()
  await read()
  await vi.advanceTimersByTimeAsync(70_000)
  step(1, 'starting')
  await vi.advanceTimersByTimeAsync(10_000)
  expect({ requests, timers: vi.getTimerCount() }).toEqual({ requests: ['progress-subscribe'], timers: 0 })
})

/** Polls `read` twice a second for `seconds`, as fleetctl does. */
async function keepReading(read: () => Promise<unknown>, seconds: number) {
  for (let reads = 0; reads < 2 * seconds; reads++) {
    read().catch(() => {})
    await vi.advanceTimersByTimeAsync(500)
  }
}

test('subscribes only once to the rollout progress of a slow host, and uses its late reply', async () => {
  const { requests, link, step, read } = following()
  link.delayMs = 10_000
  step(1, 'fetching')
  await keepReading(read, 12)
  expect(requests).toEqual(['progress-subscribe'])
  expect(await read()).toMatchObject({ stage: 'fetching' })
})

test('requests for rollout progress stop waiting for a slow host after two seconds', async () => {
  const { link, read } = following()
  link.delayMs = 10_000
  const returned = vi.fn()
  read().then(returned, returned)
  await vi.advanceTimersByTimeAsync(2_000)
  read().then(returned, returned)
  await vi.advanceTimersByTimeAsync(0)
  expect(returned.mock.calls).toEqual([[undefined], [undefined]])
})

test('does not resend a progress update to a slow subscriber', async () => {
  const { requests, link, step, read } = following()
  await read()
  link.delayMs = 10_000
  step(1, 'starting')
  await vi.advanceTimersByTimeAsync(30_000)
  expect(requests).toEqual(['progress-subscribe', 'progress'])
  expect(await read()).toMatchObject({ stage: 'starting' })
})

test('retries an unreachable host with backoff and resubscribes when it recovers', async () => {
  const { requests, link, step, read } = following()
  link.isUp = false
  step(1, 'starting')
  await keepReading(read, 120)
  expect(requests.length).toBeLessThanOrEqual(12)
  link.isUp = true
  await keepReading(read, 16)
  expect(await read()).toMatchObject({ stage: 'starting' })
})

test.each([
  ['has a new outcome', 'failed', 1],
  ['has restarted', '', 2],
])('skips the retry backoff for a progress request if the unreachable host %s', async (_, occasion, epoch) => {
  const { link, step, read } = following()
  link.isUp = false
  await keepReading(read, 20)
  link.isUp = true
  step(1, 'starting')
  expect(await read(occasion, epoch)).toMatchObject({ stage: 'starting' })
})
