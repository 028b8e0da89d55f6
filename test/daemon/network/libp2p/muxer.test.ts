import type { Stream } from '@libp2p/interface'
import * as fc from 'fast-check'
import { Uint8ArrayList } from 'uint8arraylist'
import { expect, test } from 'vitest'
import { coalescedGrants, guardedYamux, guardOf } from '../../../../daemon/network/libp2p/muxer.ts'
import { silentLogger } from '../../../../daemon/network/libp2p/silent-logger.ts'
import { eventually } from '../../../support/wait.ts'

const frame = (type: number, flags: number, stream: number, length: number) => {
  const view = new DataView(new ArrayBuffer(12))
  view.setUint8(1, type)
  view.setUint16(2, flags)
  view.setUint32(4, stream)
  view.setUint32(8, length)
  return new Uint8Array(view.buffer)
}
const grantOf = (bytes: Uint8Array) => {
  const view = new DataView(bytes.buffer, bytes.byteOffset)
  return { type: view.getUint8(1), flags: view.getUint16(2), stream: view.getUint32(4), length: view.getUint32(8) }
}

test('merges yamux window updates until they total at least 128 KiB, and passes other frames through', async () => {
  const grants = fc.array(
    fc.record({ stream: fc.integer({ min: 1, max: 3 }), length: fc.integer({ min: 1, max: 90_000 }) }),
  )
  await fc.assert(
    fc.property(grants, async given => {
      const opening = frame(1, 1, 9, 0) // SYN
      const ping = frame(2, 1, 0, 5)
      const data = new Uint8ArrayList(frame(0, 0, 1, 3), Uint8Array.of(1, 2, 3))
      const sent: (Uint8Array | Uint8ArrayList)[] = []
      const source = async function* () {
        yield opening
        for (const { stream, length } of given) yield frame(1, 0, stream, length)
        yield ping
        yield data
      }
      for await (const piece of coalescedGrants().filter(source())) sent.push(piece)
      expect(sent[0]).toBe(opening)
      expect(sent.slice(-2)).toEqual([ping, data])
      const through = sent.slice(1, -2).map(piece => grantOf(piece.subarray()))
      for (const stream of [1, 2, 3]) {
        const sum = (list: readonly { stream: number; length: number }[]) =>
          list.filter(grant => grant.stream === stream).reduce((total, { length }) => total + length, 0)
        expect(sum(given) - sum(through)).toBeGreaterThanOrEqual(0)
        expect(sum(given) - sum(through)).toBeLessThan(128 * 1024)
      }
      expect(through.every(({ length }) => length >= 128 * 1024)).toBe(true)
    }),
  )
})

test('a heartbeat reaches the peer and triggers no reply', async () => {
  const create = guardedYamux()({ logger: silentLogger })
  let opened: Stream | undefined
  const ours = create.createStreamMuxer({ direction: 'outbound' })
  const theirs = create.createStreamMuxer({
    direction: 'inbound',
    onIncomingStream(stream) {
      opened = stream
    },
  })
  const [there, back] = [counted(ours.source), counted(theirs.source)]
  const running = [theirs.sink(there.source), ours.sink(back.source)]
  const guard = guardOf(await ours.newStream())!
  await eventually('the stream to be open', () => opened !== undefined, { everyMs: 1 })
  let heard = 0
  guardOf(opened!)!.admit(() => heard++)
  // Wait for the startup traffic to finish: each muxer sends one initial ping and gets a reply.
  await eventually('quiet', () => there.pieces() === 3 && back.pieces() === 2, { everyMs: 1 })
  const before = heard
  for (let beats = 1; beats <= 3; beats++) {
    guard.beat()
    await eventually('the beat to be heard', () => heard === before + beats, { everyMs: 1 })
  }
  await ours.newStream()
  await eventually('what came after them', () => heard === before + 4, { everyMs: 1 })
  expect([there.pieces(), back.pieces()]).toEqual([7, 2])
  await Promise.all([ours.close(), theirs.close(), ...running])
})

function counted(from: AsyncIterable<Uint8Array | Uint8ArrayList>) {
  let pieces = 0
  return {
    pieces: () => pieces,
    source: (async function* () {
      for await (const piece of from) {
        pieces += 1
        yield piece
      }
    })(),
  }
}
