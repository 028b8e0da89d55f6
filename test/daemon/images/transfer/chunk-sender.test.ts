import { randomBytes } from 'node:crypto'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { crc32 } from 'node:zlib'
import { expect, test } from 'vitest'
import { createChunkSender } from '../../../../daemon/images/transfer/chunk-sender.ts'
import { createPartSender } from '../../../../daemon/images/transfer/parts.ts'
import { createReceivedHints } from '../../../../daemon/images/transfer/received-delta-hints.ts'
import { type Accepted, decodeMessage } from '../../../../daemon/images/transfer/wire.ts'
import type { Channel } from '../../../../daemon/network/index.ts'
import { unpooledMemory } from '../../../../daemon/network/streams/frame-memory.ts'
import { millis, sha256 } from '../../../../protocol/index.ts'
import { type ImageStore, verifyChunk, verifyRun } from '../../../../rollout/index.ts'
import { nodeNumber } from '../../../membership/support.ts'
import { quiet } from '../../network/support.ts'
import { chunksIn, unthrottled } from './support.ts'

const contents = Array.from({ length: 20 }, (_, at) => randomBytes(100_000 + at))
const index = contents.map(bytes => ({ digest: sha256(bytes), length: bytes.byteLength }))

/**
 * Creates a chunk sender whose work completes within one event loop turn. `sent` gets one entry per message: the
 * indexes of the chunks in a valid chunk message, or else the message type.
 */
function sending(accepts: readonly Accepted[], taken = Promise.resolve()) {
  const held = new Map(contents.map(bytes => [sha256(bytes), verifyChunk(sha256(bytes), bytes)!]))
  const sent: (number[] | string)[] = []
  const checksums: (number | undefined)[] = []
  const borrowed: number[] = []
  const take = (bytes: number): Buffer => {
    borrowed.push(bytes)
    return Buffer.alloc(bytes)
  }
  const channel = {
    peer: nodeNumber(2),
    memory: { ...unpooledMemory, take },
    send(frame) {
      const message = decodeMessage(frame)
      const run = message.type === 'chunk' && verifyRun(index, message.index, message.bytes, message.checksums)
      if (Array.isArray(run)) checksums.push(...run.map(({ checksum }) => checksum))
      sent.push(
        Array.isArray(run) ? run.map(({ digest }) => index.findIndex(ref => ref.digest === digest)) : message.type,
      )
      return taken
    },
  } as Channel
  const sender = createChunkSender({
    channel,
    index,
    accepts,
    log: quiet,
    sent() {},
    store: chunksIn(held) as ImageStore,
    parts: createPartSender(channel, unthrottled, new AbortController().signal),
    hints: createReceivedHints(() => millis(0)).of(channel.peer),
  })
  return { sender, sent, checksums, held, borrowed }
}

test('batches consecutive chunks into messages of up to 512 KiB', async () => {
  const { sender, sent } = sending(['runs'])
  sender.request([3, 4, 5, 6, 7, 8, 9, 1, 12, 13])
  await nextTurn()
  expect(sent).toEqual([[3, 4, 5, 6, 7], [8, 9], [1], [12, 13]])
})

test('sends a checksum with each chunk', async () => {
  const { sender, checksums } = sending(['runs'])
  sender.request([3, 4, 5, 1])
  await nextTurn()
  expect(checksums).toEqual([3, 4, 5, 1].map(at => crc32(contents[at]!)))
})

test('sends chunks singly to a peer that does not support batches', async () => {
  const { sender, sent } = sending([])
  sender.request([3, 4, 5])
  await nextTurn()
  expect(sent).toEqual([[3], [4], [5]])
})

test('sends the rest of a batch when one chunk is cancelled or missing', async () => {
  const { sender, sent, held } = sending(['runs'])
  held.delete(index[11]!.digest)
  sender.request([3, 4, 5, 10, 11, 12])
  sender.cancel([4])
  await nextTurn()
  expect(sent).toEqual([[3], [5], [10], 'refused', [12]])
})

test('buffers at most two batches for a peer that does not read', async () => {
  const { sender, borrowed } = sending(['runs'], new Promise(() => {}))
  sender.request([...index.keys()])
  await nextTurn()
  expect(borrowed).toHaveLength(2)
})

test('buffers at most two batches for a peer that keeps requesting and cancelling', async () => {
  const { sender, borrowed } = sending(['runs'], new Promise(() => {}))
  for (let times = 0; times < 20; times++) {
    sender.request([3, 4, 5])
    sender.cancel([3, 4, 5])
    await nextTurn()
  }
  expect(borrowed).toHaveLength(2)
})
