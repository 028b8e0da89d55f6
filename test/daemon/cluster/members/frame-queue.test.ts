import { setImmediate as nextRound } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { createFrameQueue } from '../../../../daemon/cluster/members/frame-queue.ts'
import { decodeFrame, encodeFrame, type Frame } from '../../../../membership/index.ts'
import { nodeNumber } from '../../../membership/support.ts'

type Items = Extract<Frame, { type: 'items' }>

const PEER = nodeNumber(1)
const PROBE: Frame = { type: 'probe', serial: 1 }

const itemsOf = (members: number, last: boolean): Items => ({
  type: 'items',
  items: Array.from({ length: members }).flatMap((_, at) =>
    (['record', 'vitals', 'suspicion'] as const).map(kind => [kind, Buffer.alloc(400, at)] as const),
  ),
  last,
})

function setUp(isFirstSync: boolean) {
  const delivered: Uint8Array[] = []
  const queue = createFrameQueue({
    deliver: (_peer, bytes) => void delivered.push(bytes),
    isFirstSync: () => isFirstSync,
    fleetSize: () => 1,
    onError: error => expect.unreachable(String(error)),
  })
  /** How many frames were delivered in each round of the event loop. */
  async function drain(): Promise<number[]> {
    const counts: number[] = []
    while (counts.at(-1) !== 0) {
      const before = delivered.length
      await nextRound()
      counts.push(delivered.length - before)
    }
    return counts
  }
  const send = (frame: Frame): void => queue.frame(PEER, encodeFrame(frame))
  return { queue, send, drain, delivered, frames: () => delivered.map(decodeFrame) }
}

test('the first sync is delivered in pieces of whole members, one in each round of the event loop', async () => {
  const { send, drain, frames } = setUp(true)
  const whole = itemsOf(50, true)
  send(whole)
  expect(Math.max(...(await drain()))).toBe(1)
  const pieces = frames() as Items[]
  expect(pieces.flatMap(({ items }) => items)).toEqual(whole.items)
  expect(pieces.map(({ last }) => last).indexOf(true)).toBe(pieces.length - 1)
  for (const { items } of pieces) {
    expect(items[0]![0]).toBe('record')
    expect(items.length).toBeGreaterThan(16)
    expect(items.length).toBeLessThan(40)
  }
})

test('a probe overtakes queued frames, and the end of an answer does not', async () => {
  const { send, drain, frames } = setUp(false)
  const [start, end] = [itemsOf(50, false), itemsOf(1, true)]
  for (const frame of [start, end, PROBE]) send(frame)
  await drain()
  expect(frames()).toEqual([PROBE, start, end])
})

test('the frames of a link that went down are dropped', async () => {
  const { queue, send, drain, delivered } = setUp(true)
  send(itemsOf(50, true))
  queue.drop(PEER)
  await drain()
  expect(delivered).toEqual([])
})

test('an invalid frame is delivered as it is, so that its sender is disconnected', async () => {
  const { queue, drain, delivered } = setUp(true)
  const cut = encodeFrame(itemsOf(50, true)).subarray(0, 10_000)
  queue.frame(PEER, cut)
  await drain()
  expect(delivered).toEqual([cut])
})

test('a peer cannot queue more than 4 MiB', async () => {
  const { send, drain, delivered } = setUp(false)
  for (let sent = 0; sent < 100; sent++) send(itemsOf(100, false))
  await drain()
  expect(Buffer.concat(delivered).byteLength).toBeLessThanOrEqual(4 * 2 ** 20)
})
