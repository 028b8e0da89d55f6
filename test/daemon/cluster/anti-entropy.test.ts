import pino from 'pino'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { AntiEntropy, type ReplicatedSet } from '../../../daemon/cluster/anti-entropy.ts'
import type { NodeId } from '../../../protocol/index.ts'

const [a, b, c, down] = ['a', 'b', 'c', 'down'] as [NodeId, NodeId, NodeId, NodeId]

beforeEach(() => void vi.useFakeTimers({ now: 0 }))
afterEach(() => void vi.useRealTimers())

/**
 * Creates an AntiEntropy whose exchanges take 10 ms each. `finish` runs all timers and returns the exchanges with their
 * start times.
 */
function setUp(options: Partial<ReplicatedSet> = {}) {
  const seen: string[] = []
  const exchange: ReplicatedSet['exchange'] = async (peer, signal, isReply) => {
    const start = `${peer} at ${Date.now()}${isReply ? ' in reply' : ''}`
    await new Promise(resolve => setTimeout(resolve, 10))
    seen.push(signal.aborted ? `${start} aborted` : start)
    if (peer === down) throw new Error('unreachable')
  }
  const rounds = new AntiEntropy({ name: 'things', exchange, ...options }, pino({ level: 'silent' }))
  return { rounds, finish: () => vi.runAllTimersAsync().then(() => seen) }
}

test('batches sync requests that arrive mid-round into the next round', async () => {
  const { rounds, finish } = setUp({ pauseMs: 100 })
  rounds.start()
  for (const peer of [a, b, a, b]) rounds.request(peer)
  expect(rounds.isBusy).toBe(true)
  expect(await finish()).toEqual(['a at 0', 'b at 110', 'a at 120'])
  expect(rounds.isBusy).toBe(false)
})

test('queues sync requests until start() is called, then waits briefly to batch them', async () => {
  const { rounds, finish } = setUp({ gatherMs: 50 })
  rounds.request(a)
  expect(await finish()).toEqual([])
  rounds.start().request(b)
  expect(await finish()).toEqual(['a at 50', 'b at 60'])
})

test('a sync round skips a failing peer and ends once enough peers have replied', async () => {
  const { rounds, finish } = setUp({ choose: () => [a, down, b, c], maxAnswers: 2 })
  rounds.start().request()
  expect(await finish()).toEqual(['a at 0', 'down at 10', 'b at 20'])
})

test('retries a failed sync a limited number of times', async () => {
  const { rounds, finish } = setUp({
    choose: (due, isSampling) => (isSampling ? [...due, a] : due),
    retryMs: failures => [100, 200][failures],
  })
  rounds.start().request(down)
  expect(await finish()).toEqual(['down at 0', 'down at 110', 'a at 120', 'down at 330', 'a at 340'])
  rounds.request(down)
  expect(await finish()).toHaveLength(10)
})

test('merges queued sync requests for one peer, and sets isReply only if every request had it', async () => {
  const { rounds, finish } = setUp()
  rounds.request(a)
  for (const peer of [a, b, c]) rounds.request(peer, { isReply: true })
  rounds.request(b)
  rounds.start()
  expect(await finish()).toEqual(['a at 0', 'b at 10', 'c at 20 in reply'])
})

test('stop() aborts the running exchange, waits for it to end and starts no new exchange', async () => {
  const { rounds, finish } = setUp({ choose: () => [down, a], retryMs: () => 100 })
  rounds.start().request()
  const stoppedAt = rounds.stop().then(() => Date.now())
  rounds.request(b)
  expect(await finish()).toEqual(['down at 0 aborted'])
  expect(await stoppedAt).toBe(10)
})
