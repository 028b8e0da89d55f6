import { setImmediate as nextRound } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { createFrameQueue } from '../../../../daemon/cluster/members/frame-queue.ts'
import { decodeFrame, encodeFrame, type Frame } from '../../../../membership/index.ts'
import { nodeNumber } from '../../../membership/support.ts'

type Items = Extract<Frame, { type: 'items' }>

/**
 * The queue counts as drained after this many consecutive event loop iterations without progress. A queue that still
 * has work never pauses for that long.
 */
const IDLE_ROUNDS = 5
const PEER = nodeNumber(1)
const PROBE: Frame = { type: 'probe', serial: 1 }

const itemsOf = (members: number, last: boolean): Items => ({
  type: 'items',
  items: Array.from({ length: members }).flatMap((_, at) =>
    (['record', 'vitals', 'suspicion'] as const).map(kind => [kind, Buffer.alloc(400, at)] as const),
  ),
  last,
})

function setUp() {
  const delivered: Frame[] = []
  let steps = 0
  const queue = createFrameQueue({
    decode(_peer, bytes) {
      steps += 1
      return bytes[0] === 0 ? undefined : decodeFrame(bytes)
    },
    deliver(_peer, frame) {
      steps += 1
      delivered.push(frame)
    },
    onError: error => expect.unreachable(String(error)),
  })
  /**
   * Runs the event loop until the queue is idle. Returns the number of frames decoded or delivered in each iteration.
   */
  async function drain(): Promise<number[]> {
    const counts: number[] = []
    while (counts.length < IDLE_ROUNDS || counts.slice(-IDLE_ROUNDS).some(count => count > 0)) {
      const before = steps
      await nextRound()
      counts.push(steps - before)
    }
    return counts
  }
  const send = (frame: Frame): void => queue.frame(PEER, encodeFrame(frame))
  return { queue, send, drain, delivered }
}

test("delivers a large frame in pieces, one per event loop turn, keeping each member's items together", async () => {
  const { send, drain, delivered } = setUp()
  const whole = itemsOf(50, true)
  send(whole)
  expect(Math.max(...(await drain()))).toBe(1)
  const pieces = delivered as Items[]
  expect(pieces.flatMap(({ items }) => items)).toEqual(whole.items)
  expect(pieces.map(({ last }) => last).indexOf(true)).toBe(pieces.length - 1)
  for (const { items } of pieces) {
    expect(items[0]![0]).toBe('record')
    expect(items.length).toBeLessThan(12)
  }
  expect(pieces.findIndex(({ continues }) => !continues)).toBe(pieces.length - 1)
})

test('a probe skips ahead of queued frames, but the frames of a sync reply stay in order', async () => {
  const { send, drain, delivered } = setUp()
  const [start, end] = [itemsOf(50, false), itemsOf(1, true)]
  for (const frame of [start, end, PROBE]) send(frame)
  await drain()
  expect([delivered[0], delivered.at(-1)]).toEqual([PROBE, end])
})

test("drops a peer's queued frames when its connection closes", async () => {
  const { queue, send, drain, delivered } = setUp()
  send(itemsOf(50, true))
  queue.drop(PEER)
  await drain()
  expect(delivered).toEqual([])
})

test('nothing that is queued behind an invalid frame is delivered', async () => {
  const { queue, send, drain, delivered } = setUp()
  queue.frame(PEER, new Uint8Array(10_000))
  send(itemsOf(50, true))
  await drain()
  expect(delivered).toEqual([])
})

test('a peer cannot queue more than 4 MiB', async () => {
  const { send, drain, delivered } = setUp()
  for (let sent = 0; sent < 100; sent++) send(itemsOf(100, false))
  await drain()
  expect(Buffer.concat(delivered.map(encodeFrame)).byteLength).toBeLessThanOrEqual(4 * 2 ** 20)
})
