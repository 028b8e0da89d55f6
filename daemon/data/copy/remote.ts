// Carries a tree to another host. The receiver hashes the blocks that it has of a changed file, and the sender leaves out
// those that are equal. The receiver trusts nothing that arrives.
import { hash } from 'node:crypto'
import { readdirSync, readSync, writeSync } from 'node:fs'
import * as z from 'zod'
import { decode, encode } from '../../../protocol/codec/codec.ts'
import type { Destination } from './messages.ts'
import { Mirror, PIECE_BYTES } from './mirror.ts'
import { COPIED_XATTR, type Range, syncFileSystem } from './system-calls.ts'
import {
  type Attributes,
  openDirectory,
  type Piece,
  piecesOf,
  readAt,
  type Sink,
  type SourceFile,
  using,
} from './tree.ts'

const BLOCK_BYTES = 32 * 1024
const HASH_BYTES = 16
/** The hashes of two windows must fit in the buffers between the hosts, or both ends would wait to write. */
const WINDOW_BYTES = 8 * 1024 * 1024
/** A smaller file is sent whole, which costs less than a round trip. */
const MIN_COMPARED_BYTES = 128 * 1024
/** A frame holds a piece of a file, or a step with all the extended attributes of one. */
const MAX_FRAME_BYTES = 1024 * 1024
const MAX_DEPTH = 2048

const bytes = z.instanceof(Uint8Array).transform(each => Buffer.from(each.buffer, each.byteOffset, each.byteLength))
const count = z.number().int().nonnegative()
const attributes = z.object({
  mode: count.max(0o7777),
  uid: count.max(2 ** 32 - 2),
  gid: count.max(2 ** 32 - 2),
  mtimeNs: z.string().max(24).pipe(z.coerce.bigint()),
  xattrs: z.array(z.tuple([z.string().regex(COPIED_XATTR), bytes])),
})
const stepSchema = z.discriminatedUnion('type', [
  z.object({ type: z.enum(['enter', 'keep']), name: bytes }),
  z.object({ type: z.literal('leave'), attributes: attributes.optional() }),
  z.object({ type: z.literal('symlink'), name: bytes, target: bytes, attributes }),
  z.object({ type: z.literal('fifo'), name: bytes, attributes }),
  z.object({ type: z.literal('hard-link'), name: bytes, path: bytes }),
  z.object({ type: z.literal('open'), name: bytes, size: count }),
  z.object({ type: z.literal('hash'), offset: count, length: count.max(WINDOW_BYTES) }),
  /** The bytes follow in a frame of their own. */
  z.object({ type: z.literal('write'), offset: count }),
  z.object({ type: z.literal('clear'), offset: count, length: count }),
  z.object({ type: z.literal('close'), size: count, attributes }),
  z.object({ type: z.literal('end') }),
])

/** Frames with a 32-bit length, over a blocking descriptor. */
class Frames {
  private readonly queued = Buffer.alloc(2 * MAX_FRAME_BYTES)
  private queuedBytes = 0
  private readonly arrived = Buffer.alloc(2 * MAX_FRAME_BYTES)
  private start = 0
  private end = 0

  constructor(private readonly descriptor: number) {}

  send(frame: Uint8Array): void {
    this.queued.writeUInt32BE(frame.length, this.queuedBytes)
    this.queued.set(frame, this.queuedBytes + 4)
    this.queuedBytes += 4 + frame.length
    if (this.queuedBytes >= BLOCK_BYTES) this.flush()
  }

  flush(): void {
    for (let at = 0; at < this.queuedBytes;) at += writeSync(this.descriptor, this.queued, at, this.queuedBytes - at)
    this.queuedBytes = 0
  }

  /** The result is valid until the next call. */
  receive(): Buffer {
    this.flush()
    const length = this.take(4).readUInt32BE()
    if (length > MAX_FRAME_BYTES) throw new Error('the other host sent a frame that is too large')
    return this.take(length)
  }

  private take(length: number): Buffer {
    if (this.start + length > this.arrived.length) {
      this.arrived.copyWithin(0, this.start, this.end)
      this.end -= this.start
      this.start = 0
    }
    while (this.end - this.start < length) {
      const read = readSync(this.descriptor, this.arrived, this.end, this.arrived.length - this.end, null)
      if (read === 0) throw Object.assign(new Error('the connection to the other host was lost'), { code: 'EPIPE' })
      this.end += read
    }
    this.start += length
    return this.arrived.subarray(this.start - length, this.start)
  }
}

const window = Buffer.alloc(WINDOW_BYTES)

function hashesOf(data: Buffer): Buffer {
  const hashes = Buffer.alloc(Math.ceil(data.length / BLOCK_BYTES) * HASH_BYTES)
  for (let block = 0; block * BLOCK_BYTES < data.length; block++)
    hash('sha256', data.subarray(block * BLOCK_BYTES, (block + 1) * BLOCK_BYTES), 'buffer').copy(
      hashes,
      block * HASH_BYTES,
      0,
      HASH_BYTES,
    )
  return hashes
}

const onWire = (given: Attributes): object => ({ ...given, mtimeNs: `${given.mtimeNs}` })

export class Sender implements Sink {
  private readonly frames: Frames
  /** Whether the receiver has nothing to compare with. */
  private isEmpty: boolean

  constructor(
    descriptor: number,
    private readonly onProgress: (bytes: number) => void,
  ) {
    this.frames = new Frames(descriptor)
    this.isEmpty = this.frames.receive()[0] === 1
  }

  enter(name: Buffer): void {
    this.send({ type: 'enter', name })
  }

  leave(attributes?: Attributes): void {
    this.send({ type: 'leave', ...(attributes && { attributes: onWire(attributes) }) })
  }

  keep(name: Buffer): void {
    this.send({ type: 'keep', name })
  }

  symlink(name: Buffer, target: Buffer, attributes: Attributes): void {
    this.send({ type: 'symlink', name, target, attributes: onWire(attributes) })
  }

  fifo(name: Buffer, attributes: Attributes): void {
    this.send({ type: 'fifo', name, attributes: onWire(attributes) })
  }

  hardLink(name: Buffer, path: Buffer): void {
    this.send({ type: 'hard-link', name, path })
  }

  file(name: Buffer, file: SourceFile): void {
    const compares = !this.isEmpty && file.size >= MIN_COMPARED_BYTES
    this.send({ type: 'open', name, size: file.size })
    // Ask one window ahead, so that both hosts read and hash at the same time.
    let asked: Piece | undefined
    for (const piece of piecesOf(file, WINDOW_BYTES)) {
      const { isHole, ...range } = piece
      if (isHole || compares) this.send({ type: isHole ? 'clear' : 'hash', ...range })
      if (isHole) continue
      if (asked !== undefined) this.sendData(file.descriptor, asked, compares)
      asked = piece
    }
    if (asked !== undefined) this.sendData(file.descriptor, asked, compares)
    this.send({ type: 'close', size: file.size, attributes: onWire(file.attributes) })
  }

  /** Returns once the receiver has the tree on its disk. */
  end(): void {
    this.send({ type: 'end' })
    this.frames.receive()
    this.isEmpty = false
  }

  private sendData(descriptor: number, range: Range, compares: boolean): void {
    if (compares) this.frames.flush()
    const data = readAt(descriptor, window, range)
    const [ours, theirs] = compares ? [hashesOf(data), this.frames.receive()] : []
    const differs = (at: number): boolean => {
      const place = [(at / BLOCK_BYTES) * HASH_BYTES, (at / BLOCK_BYTES + 1) * HASH_BYTES]
      return ours === undefined || !ours.subarray(...place).equals(theirs!.subarray(...place))
    }
    for (let start = 0, end = 0; start < data.length; start = end = Math.max(end, start + BLOCK_BYTES)) {
      while (end < data.length && end - start < PIECE_BYTES && differs(end)) end += BLOCK_BYTES
      if (end === start) continue
      this.send({ type: 'write', offset: range.offset + start })
      this.frames.send(data.subarray(start, end))
    }
    this.onProgress(data.length)
  }

  private send(step: object): void {
    this.frames.send(encode(step))
  }
}

/** Applies a sender's passes until the connection ends. `onPass` is called when one is on disk, before the sender knows. */
export function receive(
  descriptor: number,
  to: Destination,
  onProgress: (bytes: number) => void,
  onPass: () => void,
): never {
  const [frames, mirror] = [new Frames(descriptor), new Mirror(to, onProgress)]
  frames.send(Uint8Array.of(Number(readdirSync(to.path).length === 0)))
  let [file, depth] = [-1, 0]
  for (;;) {
    const step = stepSchema.parse(decode(frames.receive(), MAX_FRAME_BYTES))
    if (file >= 0 !== ['hash', 'write', 'clear', 'close'].includes(step.type))
      throw new Error('the other host sent its steps out of order')
    depth += step.type === 'enter' ? 1 : step.type === 'leave' ? -1 : 0
    if (depth < 0 || depth > MAX_DEPTH) throw new Error('the other host sent a malformed tree')
    switch (step.type) {
      case 'enter':
      case 'keep':
        mirror[step.type](step.name)
        break
      case 'leave':
        mirror.leave(step.attributes)
        break
      case 'symlink':
        mirror.symlink(step.name, step.target, step.attributes)
        break
      case 'fifo':
        mirror.fifo(step.name, step.attributes)
        break
      case 'hard-link':
        mirror.hardLink(step.name, step.path)
        break
      case 'open':
        file = mirror.openFile(step.name, step.size)
        break
      case 'hash':
        frames.send(hashesOf(readAt(file, window, step)))
        break
      case 'write':
        mirror.write(file, step.offset, frames.receive().subarray(0, PIECE_BYTES))
        break
      case 'clear':
        mirror.clear(file, step)
        break
      case 'close':
        mirror.closeFile(file, step.size, step.attributes)
        file = -1
        break
      case 'end':
        if (depth > 0) throw new Error('the other host sent a malformed tree')
        using(openDirectory(to.path), syncFileSystem)
        onPass()
        frames.send(new Uint8Array())
    }
  }
}
