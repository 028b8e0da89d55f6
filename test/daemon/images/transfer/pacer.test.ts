import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import { createPacer, type Pacer } from '../../../../daemon/images/transfer/pacer.ts'
import { createCreditGranter } from '../../../../daemon/images/transfer/parts.ts'
import { decodeMessage } from '../../../../daemon/images/transfer/wire.ts'
import type { Channel } from '../../../../daemon/network/index.ts'
import { millis } from '../../../../protocol/index.ts'
import { nodeNumber } from '../../../membership/support.ts'
import { eventually } from '../../../support/wait.ts'
import { throttled, unpaced, unthrottled } from './support.ts'

let now = 60_000
const [BUSY, IDLE] = [{}, {}]

async function fast(): Promise<Pacer> {
  const pacer = createPacer(() => millis(now))
  const lane = pacer.lane()
  const signal = AbortSignal.timeout(10_000)
  while (!pacer.free) {
    const given = await lane.take(() => 2 ** 20, signal)
    now += 1
    lane.came(given)
  }
  return pacer
}
/** Simulates three seconds of low throughput. */
function trickle(pacer: Pacer, busy: boolean): void {
  for (let step = 0; step < 30; step++) {
    now += 100
    pacer.heard(BUSY, 1_000, busy)
    pacer.heard(IDLE, 0, false)
  }
}

test('detects that a fast link has slowed even while another download is idle', async () => {
  const pacer = await fast()
  trickle(pacer, true)
  expect(pacer.free).toBe(false)
})

test('does not treat a link as slow while all downloads are idle', async () => {
  const pacer = await fast()
  pacer.heard(BUSY, 0, true)
  pacer.heard(BUSY, 0, false)
  trickle(pacer, false)
  expect(pacer.free).toBe(true)
})

test('when a compressed chunk leaves flow-control credit unused, a waiting sender gets credit at once', async () => {
  const pacer = createPacer(() => millis(now))
  const closing = new AbortController()
  const sender = (peer: number) => {
    const asked = { bytes: 80_000, chunks: 1 }
    const credits: (number | null)[] = []
    const channel = {
      peer: nodeNumber(peer),
      async send(frame: Uint8Array) {
        const message = decodeMessage(frame)
        if (message.type === 'credit') credits.push(message.bytes)
      },
    } as Channel
    const granter = createCreditGranter({
      channel,
      pacer,
      throttle: unthrottled,
      asked: () => asked,
      signal: closing.signal,
      now: () => millis(now),
    })
    granter.consider()
    return { asked, credits, granter }
  }
  const first = sender(2)
  await eventually('a packet of the first', () => first.credits.length === 2, { everyMs: 1 })
  const second = sender(3)
  await eventually('that the second waits', () => second.credits.length === 1, { everyMs: 1 })
  now += 10
  // The chunk arrives compressed, and uses only 500 of the 1,400 bytes of credit.
  first.granter.came(500)
  Object.assign(first.asked, { bytes: 0, chunks: 0 })
  first.granter.consider()
  // The second sender must get its credit without waiting for the pacer's next tick.
  for (let turn = 0; turn < 20; turn++) await nextTurn()
  expect(first.credits).toEqual([0, 1_400])
  expect(second.credits).toEqual([0, 1_400])
  closing.abort()
})

test('grants flow-control credit for a new request while an earlier grant is still being sent', async () => {
  for (let moment = 0; moment < 40; moment++) {
    const asked = { bytes: 0, chunks: 0 }
    const credits: (number | null)[] = []
    const closing = new AbortController()
    const channel = {
      peer: nodeNumber(2),
      async send(frame: Uint8Array) {
        const message = decodeMessage(frame)
        if (message.type === 'credit') credits.push(message.bytes)
      },
    } as Channel
    const pacer = createPacer(() => millis(now))
    const granter = createCreditGranter({
      channel,
      pacer,
      throttle: unthrottled,
      asked: () => asked,
      signal: closing.signal,
      now: () => millis(now),
    })
    granter.consider()
    for (let passed = 0; passed < moment; passed++) await Promise.resolve()
    Object.assign(asked, { bytes: 80_000, chunks: 1 })
    granter.consider()
    for (let turn = 0; turn < 5; turn++) await nextTurn()
    expect(credits, `asked for after ${moment} promises`).toEqual([0, 1_400])
    closing.abort()
  }
})

test('under a rate limit, a silent sender gets half a second of credit, and more once it sends again', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  let credit = 0
  const channel = {
    peer: nodeNumber(2),
    async send(frame: Uint8Array) {
      const message = decodeMessage(frame)
      if (message.type === 'credit') credit += message.bytes!
    },
  } as Channel
  const granter = createCreditGranter({
    channel,
    pacer: unpaced,
    throttle: throttled(() => ({ total: 100_000, zones: {}, budget: undefined })),
    asked: () => ({ bytes: 1_000_000, chunks: 4 }),
    now: () => millis(Date.now()),
    signal: new AbortController().signal,
  })
  granter.consider()
  await vi.advanceTimersByTimeAsync(5_000)
  const backlog = credit
  expect(backlog).toBeGreaterThan(45_000)
  expect(backlog).toBeLessThan(55_000)
  granter.came(backlog)
  await vi.advanceTimersByTimeAsync(300)
  expect(credit).toBe(backlog)
  await vi.advanceTimersByTimeAsync(500)
  expect(credit).toBeGreaterThan(backlog)
  granter.close()
})
