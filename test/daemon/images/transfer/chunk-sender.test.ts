import { randomBytes } from 'node:crypto'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { crc32 } from 'node:zlib'
import { expect, test } from 'vitest'
import { createChunkSender } from '../../../../daemon/images/transfer/chunk-sender.ts'
import { createPartSender } from '../../../../daemon/images/transfer/parts.ts'
import { createReceivedHints } from '../../../../daemon/images/transfer/received-delta-hints.ts'
import { type Accepted, decodeMessage } from '../../../../daemon/images/transfer/wire.ts'
import { unpooledMemory } from '../../../../daemon/network/frame-memory.ts'
import type { Channel } from '../../../../daemon/network/index.ts'
import { millis, sha256 } from '../../../../protocol/index.ts'
import { type ImageStore, verifyChunk, verifyRun } from '../../../../rollout/index.ts'
import { nodeNumber } from '../../../membership/support.ts'
import { quiet } from '../../network/support.ts'
import { chunksIn, unthrottled } from './support.ts'

const contents = Array.from({ length: 20 }, (_, at) => randomBytes(100_000 + at))
const index = contents.map(bytes => ({ digest: sha256(bytes), length: bytes.byteLength }))

/** `sent` has for each message the good chunks that it holds, or else its type. Nothing in it waits for more than a turn of the loop. */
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
    ...{ channel, index, accepts, log: quiet, sent() {} },
    store: chunksIn(held) as ImageStore,
    parts: createPartSender(channel, unthrottled, new AbortController().signal),
    hints: createReceivedHints(() => millis(0)).of(channel.peer),
  })
  return { sender, sent, checksums, held, borrowed }
}

test('chunks that follow each other go together, up to half a mebibyte', async () => {
  const { sender, sent } = sending(['runs'])
  sender.request([3, 4, 5, 6, 7, 8, 9, 1, 12, 13])
  await nextTurn()
  expect(sent).toEqual([[3, 4, 5, 6, 7], [8, 9], [1], [12, 13]])
})

test('with the checksum of each', async () => {
  const { sender, checksums } = sending(['runs'])
  sender.request([3, 4, 5, 1])
  await nextTurn()
  expect(checksums).toEqual([3, 4, 5, 1].map(at => crc32(contents[at]!)))
})

test('to a peer that knows nothing of runs they go one by one', async () => {
  const { sender, sent } = sending([])
  sender.request([3, 4, 5])
  await nextTurn()
  expect(sent).toEqual([[3], [4], [5]])
})

test('what is cancelled or gone in the middle of a run takes nothing else along', async () => {
  const { sender, sent, held } = sending(['runs'])
  held.delete(index[11]!.digest)
  sender.request([3, 4, 5, 10, 11, 12])
  sender.cancel([4])
  await nextTurn()
  expect(sent).toEqual([[3], [5], [10], 'refused', [12]])
})

test('a peer that asks for all and reads nothing holds two runs', async () => {
  const { sender, borrowed } = sending(['runs'], new Promise(() => {}))
  sender.request([...index.keys()])
  await nextTurn()
  expect(borrowed).toHaveLength(2)
})

test('nor is more read for one that cancels all that it asks for', async () => {
  const { sender, borrowed } = sending(['runs'], new Promise(() => {}))
  for (let times = 0; times < 20; times++) {
    sender.request([3, 4, 5])
    sender.cancel([3, 4, 5])
    await nextTurn()
  }
  expect(borrowed).toHaveLength(2)
})
