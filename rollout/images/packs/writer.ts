import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Digest } from '../../../protocol/index.ts'
import { type Disk, endAt, seal } from './disk.ts'
import { checksumOf, type Entry, HEAD, OPEN, writeHead } from './format.ts'
import type { Handles } from './handles.ts'
import type { InPack, Pack } from './places.ts'

/** A pack takes no more once it is so large: small enough to be written anew for the sake of what is garbage in it. Bytes. */
export const PACK_SIZE = 32 * 1024 * 1024
/** What is written and synced at a time, at most, as a share of a pack. */
const BATCH = 1 / 8
/** Less than this share of a pack goes through the system's cache though it is cold: it comes slowly, and its blocks would be written twice. */
const COLD = 1 / 128

/** Appends chunks to packs, all that wait at a time with one sync for all of them; the next are written while these are synced. */
export interface Writer {
  /**
   * On disk when it resolves, one behind the other, with where each is. The bytes have to stay as they are until then. Rejects with the system's
   * error; none of them counts then. `cold`: nobody is about to read them.
   */
  append(chunks: readonly Chunk[], cold?: boolean): Promise<InPack[]>
  /** The pack that is added to; nobody else may touch it. */
  current(): Pack | undefined
  /** Nothing is added to the current pack any more when it resolves. */
  turn(): Promise<void>
  /** Resolves when all that was appended is on disk, or was refused. */
  settled(): Promise<void>
}

interface Chunk {
  readonly digest: Digest
  readonly bytes: Uint8Array
  /** Worked out where it is not given. */
  readonly checksum?: number | undefined
}

interface Waiting {
  readonly chunks: readonly Chunk[]
  readonly checksums: readonly number[]
  readonly cold: boolean
  readonly resolve: (places: InPack[]) => void
  readonly reject: (error: unknown) => void
}

/** Chunks that are in a pack's file up to `end`, and may not be on the disk. */
interface Written {
  readonly batch: readonly Waiting[]
  readonly to: Growing
  readonly end: number
}

/** The pack that is being added to, and what is in it. */
export interface Growing {
  readonly pack: Pack
  readonly entries: Entry[]
}

export function createWriter(init: {
  readonly disk: Disk
  readonly handles: Handles
  /** One that is not full, from before. */
  readonly growing: Growing | undefined
  readonly packSize: number
  readonly nextName: () => string
  readonly onPack: (pack: Pack) => void
}): Writer {
  const { disk, handles } = init
  let growing = init.growing
  const queue: Waiting[] = []
  /** Told once what was written of them is taken back. */
  const refused: { readonly batch: readonly Waiting[]; readonly error: unknown }[] = []
  const turning: (() => void)[] = []
  let running: Promise<void> | undefined

  const begin = async (): Promise<Growing> => {
    const name = init.nextName()
    handles.add(name, await disk.create(name))
    await disk.sync()
    const begun: Growing = { pack: { name, size: 0, live: 0, leaving: 0, damaged: false }, entries: [] }
    growing = begun // before anybody can take it for one that is not needed
    init.onPack(begun.pack)
    return begun
  }
  /** What was begun and did not get to the disk is taken back. Where that fails, the next start does it. */
  const giveUp = async ({ name, size }: Pack): Promise<void> => {
    await handles.use(name, file => endAt(file, size)).catch(() => undefined)
  }

  const withRoom = async (): Promise<Growing> => {
    if (growing === undefined) return begin()
    if (growing.pack.size < init.packSize) return growing
    const { pack, entries } = growing
    await handles.use(pack.name, file => seal(file, entries, pack.size)).catch(() => undefined)
    growing = undefined
    return begin()
  }
  /** Of those that wait, behind `before` where that is not synced yet. Undefined where they had to be refused. */
  const write = async (before?: Written): Promise<Written | undefined> => {
    const batch = queue.splice(0, countOfBatch(queue, BATCH * init.packSize))
    try {
      const to = before?.to ?? (await withRoom())
      const start = before?.end ?? to.pack.size
      const heads = Buffer.allocUnsafe(HEAD * batch.reduce((sum, { chunks }) => sum + chunks.length, 0))
      const parts: Uint8Array[] = []
      let head = 0
      let end = start
      for (const { chunks, checksums } of batch)
        chunks.forEach(({ digest, bytes }, at) => {
          writeHead(heads, head, { digest, length: bytes.byteLength, synced: to.pack.size, checksum: checksums[at]! })
          parts.push(heads.subarray(head, head + HEAD), bytes)
          head += HEAD
          end += HEAD + bytes.byteLength
        })
      const isCold = end - start >= COLD * init.packSize && batch.every(({ cold }) => cold)
      parts.push(OPEN)
      await handles.use(to.pack.name, file => (isCold ? file.writeCold(parts, start) : file.write(parts, start)))
      return { batch, to, end }
    } catch (error) {
      refused.push({ batch, error })
      return undefined
    }
  }
  const commit = async ({ batch, to: { pack, entries } }: Written): Promise<void> => {
    try {
      await handles.use(pack.name, file => file.sync())
    } catch (error) {
      return void refused.push({ batch, error })
    }
    const place = ({ digest, bytes }: Chunk): InPack => {
      const offset = pack.size
      const length = bytes.byteLength
      entries.push({ digest, offset, length })
      pack.size += HEAD + length
      pack.live += HEAD + length
      return { pack, offset, length }
    }
    for (const { chunks, resolve } of batch) resolve(chunks.map(place))
  }
  /** Until nothing waits, the pack is full or is to be left, or something fails. */
  const writeSome = async (): Promise<void> => {
    let written = await write()
    while (written !== undefined && refused.length === 0) {
      const goesOn = queue.length > 0 && turning.length === 0 && written.end < init.packSize
      const committed = commit(written)
      written = goesOn ? await write(written) : undefined
      await committed
    }
    if (refused.length === 0) return
    // What a sync that failed has left in memory is not what is on the disk: nothing counts that is behind it, and nothing is added.
    if (written !== undefined) refused.push({ batch: written.batch, error: refused[0]!.error })
    if (growing !== undefined) await giveUp(growing.pack)
    growing = undefined
    for (const { batch, error } of refused.splice(0)) for (const { reject } of batch) reject(error)
  }

  const run = async (): Promise<void> => {
    while (queue.length > 0 || turning.length > 0) {
      if (turning.length === 0) await writeSome()
      else {
        growing = undefined
        for (const turned of turning.splice(0)) turned()
      }
    }
    running = undefined
  }
  const wake = (): void => {
    // Behind all that comes in this turn of the loop: chunks of several peers go out with one sync.
    running ??= nextTurn().then(run)
  }

  return {
    append: (chunks, cold = false) =>
      new Promise((resolve, reject) => {
        // Now, while the disk is busy with others, and not when it waits for this one.
        const checksums = chunks.map(({ bytes, checksum }) => checksum ?? checksumOf(bytes))
        queue.push({ chunks, checksums, cold, resolve, reject })
        wake()
      }),
    current: () => growing?.pack,
    turn: () =>
      new Promise(resolve => {
        turning.push(resolve)
        wake()
      }),
    settled: async () => {
      await running
    },
  }
}

function countOfBatch(queue: readonly Waiting[], enough: number): number {
  let bytes = 0
  let count = 0
  while (count < queue.length && bytes < enough)
    for (const chunk of queue[count++]!.chunks) bytes += chunk.bytes.byteLength
  return count
}
