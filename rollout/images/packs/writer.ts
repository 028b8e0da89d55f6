import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Digest } from '../../../protocol/index.ts'
import { type Disk, endAt, seal } from './disk.ts'
import { checksumOf, HEAD, OPEN, type PackEntry, writeHead } from './format.ts'
import type { Handles } from './handles.ts'
import type { InPack, Pack } from './locations.ts'

/** A pack is sealed at this size, which keeps compaction cheap. */
export const PACK_SIZE_BYTES = 32 * 1024 * 1024
/** The size of a batch that is written and synced together, as a fraction of the pack size. */
const BATCH_SHARE = 1 / 8
/**
 * A `cold` write smaller than this fraction of a pack still uses the page cache, because with direct I/O the next
 * append would have to rewrite the last, partly filled block.
 */
const MIN_COLD_SHARE = 1 / 128

/** Appends chunks to packs with group commit. The next batch is written while the previous one is synced. */
export interface PackWriter {
  /**
   * Appends chunks contiguously, and resolves to their locations once they are durable. The bytes must not change until
   * then. On failure, stores no chunk and rejects with the system error. With `cold`, the write may bypass the page
   * cache.
   */
  append(chunks: readonly Chunk[], cold?: boolean): Promise<InPack[]>
  /** The pack that is being appended to. Only the writer may modify it. */
  current(): Pack | undefined
  /** Stops appending to the current pack. */
  turn(): Promise<void>
  /** Resolves when all pending appends have succeeded or failed. */
  settled(): Promise<void>
}

interface Chunk {
  readonly digest: Digest
  readonly bytes: Uint8Array
  /** The chunk's CRC-32. The writer computes it if absent. */
  readonly checksum?: number | undefined
}

interface Waiting {
  readonly chunks: readonly Chunk[]
  readonly checksums: readonly number[]
  readonly cold: boolean
  readonly resolve: (places: InPack[]) => void
  readonly reject: (error: unknown) => void
}

/** A batch that is written up to `end` but not yet synced. */
interface Written {
  readonly batch: readonly Waiting[]
  readonly to: OpenPack
  readonly end: number
}

/** The pack that is being appended to, and its entries. */
export interface OpenPack {
  readonly pack: Pack
  readonly entries: PackEntry[]
}

export function createWriter(init: {
  readonly disk: Disk
  readonly handles: Handles
  /** An unfinished pack from the previous run. */
  readonly growing: OpenPack | undefined
  readonly packSize: number
  readonly nextName: () => string
  readonly onPack: (pack: Pack) => void
}): PackWriter {
  const { disk, handles } = init
  let growing = init.growing
  const queue: Waiting[] = []
  /** Failed batches. They are rejected after their partial writes have been rolled back. */
  const refused: { readonly batch: readonly Waiting[]; readonly error: unknown }[] = []
  const turning: (() => void)[] = []
  let running: Promise<void> | undefined

  const begin = async (): Promise<OpenPack> => {
    const name = init.nextName()
    handles.add(name, await disk.create(name))
    await disk.sync()
    const begun: OpenPack = { pack: { name, size: 0, live: 0, leaving: 0, damaged: false }, entries: [] }
    growing = begun // set first, or compaction could delete the empty pack
    init.onPack(begun.pack)
    return begun
  }
  /** Rolls back unsynced writes. If the rollback fails, recovery repairs the pack at the next start. */
  const rollBack = async ({ name, size }: Pack): Promise<void> => {
    await handles.use(name, file => endAt(file, size)).catch(() => undefined)
  }

  const withRoom = async (): Promise<OpenPack> => {
    if (growing === undefined) return begin()
    if (growing.pack.size < init.packSize) return growing
    const { pack, entries } = growing
    await handles.use(pack.name, file => seal(file, entries, pack.size)).catch(() => undefined)
    growing = undefined
    return begin()
  }
  /** Writes the next batch. `before` is the previous batch, if it is still syncing. Returns undefined on failure. */
  const write = async (before?: Written): Promise<Written | undefined> => {
    const batch = queue.splice(0, countOfBatch(queue, BATCH_SHARE * init.packSize))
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
      const isCold = end - start >= MIN_COLD_SHARE * init.packSize && batch.every(({ cold }) => cold)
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
  /** Writes batches until the queue is empty, the pack is full or being rotated, or a write fails. */
  const writeSome = async (): Promise<void> => {
    let written = await write()
    while (written !== undefined && refused.length === 0) {
      const goesOn = queue.length > 0 && turning.length === 0 && written.end < init.packSize
      const committed = commit(written)
      written = goesOn ? await write(written) : undefined
      await committed
    }
    if (refused.length === 0) return
    // After a failed sync the page cache may differ from the disk. Fail later batches too, and abandon the pack.
    if (written !== undefined) refused.push({ batch: written.batch, error: refused[0]!.error })
    if (growing !== undefined) await rollBack(growing.pack)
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
    // Wait for the end of this event loop turn, so that chunks from several peers share one sync.
    running ??= nextTurn().then(run)
  }

  return {
    append: (chunks, cold = false) =>
      new Promise((resolve, reject) => {
        // Compute checksums now, while the disk is busy with other batches.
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
