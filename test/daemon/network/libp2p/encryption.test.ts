import { once } from 'node:events'
import { connect, createServer, type Socket } from 'node:net'
import { noise } from '@chainsafe/libp2p-noise'
import { generateKeyPair } from '@libp2p/crypto/keys'
import type { MultiaddrConnection } from '@libp2p/interface'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import * as fc from 'fast-check'
import { pushable } from 'it-pushable'
import { afterEach, expect, test } from 'vitest'
import { directNoise, rawSocketProtector } from '../../../../daemon/network/libp2p/encryption.ts'
import { silentLogger } from '../../../../daemon/network/libp2p/silent-logger.ts'
import { BEAT, beatShortcut } from '../../../../daemon/network/links/heartbeat.ts'
import { eventually } from '../../../support/wait.ts'
import { soon } from '../support.ts'

const sockets: Socket[] = []
afterEach(() => {
  for (const socket of sockets.splice(0)) socket.destroy()
})

/** Opens a loopback TCP connection and returns both sockets. */
async function wires(): Promise<[Socket, Socket]> {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const near = connect((server.address() as { port: number }).port, '127.0.0.1')
  const [far] = (await once(server, 'connection')) as [Socket]
  server.close()
  sockets.push(near, far)
  return [near, far]
}

const into = (socket: Socket) => async (source: AsyncIterable<{ subarray(): Uint8Array }>) => {
  for await (const piece of source) socket.write(piece.subarray())
  socket.end()
}

type Noise = ReturnType<typeof directNoise>

/** Runs a Noise handshake between the two given implementations, and returns both ends of the encrypted connection. */
async function secured(ours: Noise, theirs: Noise) {
  const protector = rawSocketProtector()
  const end = async (create: Noise, socket: Socket) => {
    const privateKey = await generateKeyPair('Ed25519')
    const encrypter = create({
      logger: silentLogger,
      privateKey,
      peerId: peerIdFromPrivateKey(privateKey),
      upgrader: { getStreamMuxers: () => new Map() },
    } as never)
    const connection = { source: socket, sink: into(socket), timeline: {} } as unknown as MultiaddrConnection
    return { encrypter, connection: create === plain ? connection : await protector.protect(connection) }
  }
  const [near, far] = await wires()
  const [a, b] = [await end(ours, near), await end(theirs, far)]
  const [{ conn: here }, { conn: there }] = await Promise.all([
    a.encrypter.secureOutbound(a.connection, { signal: soon() }),
    b.encrypter.secureInbound(b.connection, { signal: soon() }),
  ])
  return { here, there, near, far }
}
const plain = noise() as unknown as Noise

async function all(source: AsyncIterable<{ subarray(): Uint8Array }>): Promise<Buffer> {
  const pieces: Uint8Array[] = []
  for await (const piece of source) pieces.push(piece.subarray())
  return Buffer.concat(pieces)
}

test.each([
  ['our Noise at both ends', directNoise(), directNoise()],
  ['our Noise dials stock libp2p', directNoise(), plain],
  ['stock libp2p dials our Noise', plain, directNoise()],
])('delivers data intact and in order: %s', async (_, ours, theirs) => {
  const pieces = fc.array(fc.integer({ min: 1, max: 200_000 }), { minLength: 1, maxLength: 12 })
  await fc.assert(
    fc.property(pieces, pieces, async (out, back) => {
      const { here, there } = await secured(ours, theirs)
      const text = (lengths: readonly number[]) => lengths.map((length, at) => Buffer.alloc(length, at + 1))
      const send = async function* (list: readonly Buffer[]) {
        for (const piece of list) yield Uint8Array.from(piece)
      }
      const [forth, fro] = await Promise.all([
        all(there.source as never),
        all(here.source as never),
        here.sink(send(text(out)) as never),
        there.sink(send(text(back)) as never),
      ])
      expect(forth.equals(Buffer.concat(text(out)))).toBe(true)
      expect(fro.equals(Buffer.concat(text(back)))).toBe(true)
    }),
    { numRuns: 8 },
  )
})

test('fails the connection on tampered ciphertext or a TCP reset', async () => {
  const changed = await secured(directNoise(), directNoise())
  changed.near.write(Buffer.from([0, 17, ...Buffer.alloc(17)]))
  await expect(all(changed.there.source as never)).rejects.toThrow()
  const cut = await secured(directNoise(), directNoise())
  const reading = expect(all(cut.there.source as never)).rejects.toThrow()
  cut.near.resetAndDestroy()
  await reading
})

/** Opens an encrypted connection, and records the data and heartbeats that arrive at its far end. */
async function listening() {
  const ends = await secured(directNoise(), directNoise())
  const seen = { beats: 0, pieces: [] as Buffer[] }
  beatShortcut.get(ends.there)!.listen(() => seen.beats++)
  const reading = (async () => {
    for await (const piece of ends.there.source) seen.pieces.push(Buffer.from(piece.subarray()))
  })()
  const out = pushable<Uint8Array>()
  void ends.here.sink(out as never).catch(() => {})
  return { ...ends, seen, reading, out, shortcut: beatShortcut.get(ends.here)! }
}

test('handles heartbeats at the socket level, and delivers other messages of the same size normally', async () => {
  const { seen, reading, out, shortcut } = await listening()
  const other = Buffer.alloc(BEAT.byteLength, 7)
  for (const count of [1, 2]) {
    expect(shortcut.send()).toBe(true)
    await eventually('the heartbeat', () => seen.beats === count, { everyMs: 1 })
    out.push(other)
    await eventually('the message', () => seen.pieces.length === count, { everyMs: 1 })
  }
  out.end()
  await reading
  expect(seen).toEqual({ beats: 2, pieces: [other, other] })
})

test('closes the connection on a forged message that is the same size as a heartbeat', async () => {
  const { seen, reading, near } = await listening()
  near.write(Buffer.from([0, 28, ...Buffer.alloc(28)]))
  await expect(reading).rejects.toThrow()
  expect(seen).toEqual({ beats: 0, pieces: [] })
})

test('does not send heartbeats during a large write or after the stream ends', async () => {
  const { seen, reading, out, shortcut, near, far } = await listening()
  const large = Buffer.alloc(32 * 2 ** 20, 1)
  far.pause()
  out.push(large)
  await eventually('the socket to fill', () => near.writableLength > 0, { everyMs: 1 })
  expect(shortcut.send()).toBe(false)
  far.resume()
  out.end()
  await reading
  expect(Buffer.concat(seen.pieces).equals(large)).toBe(true)
  expect(shortcut.send()).toBe(false)
})

test('unmodified libp2p decrypts a heartbeat written directly to the socket as a yamux ping', async () => {
  const { here, there, near } = await secured(directNoise(), plain)
  beatShortcut.get(here)!.send()
  near.end()
  expect(await all(there.source as never)).toEqual(Buffer.from(BEAT))
})
