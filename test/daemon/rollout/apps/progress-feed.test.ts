import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createProgressFeed } from '../../../../daemon/rollout/apps/progress-feed.ts'
import { FleetError, type NodeId } from '../../../../protocol/index.ts'
import { image, NODES } from '../../../rollout/ledger/fixtures.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

const [FOLLOWER, HOST] = NODES as [NodeId, NodeId]
const signal = new AbortController().signal

function following() {
  const handlers = new Map<string, (from: NodeId, body: Uint8Array) => Uint8Array>()
  const requests: string[] = []
  const link = { isUp: true }
  const networkOf = (self: NodeId) => ({
    self,
    serve: (service: string, handler: never) => handlers.set(`${self} ${service}`, handler),
    async request(to: NodeId, service: string, body: Uint8Array) {
      requests.push(service)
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
      (await feed.read({ id: HOST, epoch }, 'shop', () => occasion, signal)).progress.steps.at(-1),
  }
}

test('a follower asks a host once, and then gets its steps pushed', async () => {
  const { requests, step, read } = following()
  await read()
  for (const [at, stage] of ['fetching', 'waiting', 'checking'].entries()) {
    step(at + 1, stage)
    await vi.advanceTimersByTimeAsync(3_000)
    expect(await read()).toMatchObject({ stage })
  }
  expect(requests).toEqual(['progress-subscribe', 'progress', 'progress', 'progress'])
})

test('a reason that keeps changing is pushed every few seconds', async () => {
  const { requests, step, read } = following()
  step(1, 'waiting')
  await read()
  for (let second = 0; second < 12; second++) {
    step(1, 'waiting', `place ${second}`)
    await vi.advanceTimersByTimeAsync(1_000)
  }
  expect(requests).toEqual(['progress-subscribe', 'progress', 'progress'])
})

test('a push that failed is repeated', async () => {
  const { link, step, read } = following()
  await read()
  link.isUp = false
  step(1, 'starting')
  await vi.advanceTimersByTimeAsync(1_000)
  link.isUp = true
  await vi.advanceTimersByTimeAsync(6_000)
  expect(await read()).toMatchObject({ stage: 'starting' })
})

test('a host is asked again once for each occasion, and after it has restarted', async () => {
  const { requests, read } = following()
  for (const occasion of ['', 'failed', 'failed', '']) await read(occasion)
  expect(requests).toHaveLength(2)
  await read('', 2)
  expect(requests).toHaveLength(3)
})

test('a host stops pushing when nobody follows it any more', async () => {
  const { requests, step, read } = following()
  await read()
  await vi.advanceTimersByTimeAsync(70_000)
  step(1, 'starting')
  await vi.advanceTimersByTimeAsync(10_000)
  expect({ requests, timers: vi.getTimerCount() }).toEqual({ requests: ['progress-subscribe'], timers: 0 })
})
