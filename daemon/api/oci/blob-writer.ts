import pLimit from 'p-limit'
import { CHUNK, type ChunkRef } from '../../../protocol/index.ts'
import { type ChunkWriter, chunkOf, type Hold, type VerifiedChunk } from '../../../rollout/index.ts'
import { copyInto, readCarry, writeCarry } from './chunk-window.ts'
import { ChunkerThread } from './chunker-thread.ts'

/**
 * The number of new bytes in each window. A window is a buffer of upload data that is split into chunks in one step.
 */
const WINDOW_BYTES = 1024 * 1024
/**
 * The maximum number of windows being chunked or written at once, across all uploads. Allowing several lets the store
 * write them with one fsync.
 */
const MAX_BUSY_WINDOWS = 12

/** A blob that is being uploaded into the store. */
export interface GrowingBlob {
  /** The blob's complete chunks so far. */
  readonly refs: ChunkRef[]
  /** The trailing bytes that do not fill a chunk yet. The array is replaced, never modified in place. */
  tail: Uint8Array
  readonly hold: Hold
}

/** Writes blobs straight into the chunk store. Chunk boundaries do not depend on how a client splits its upload. */
export class BlobWriter {
  private readonly spare: Buffer[] = []
  private readonly busy = pLimit(MAX_BUSY_WINDOWS)
  private readonly chunker = new ChunkerThread(() => this.spare.splice(0))

  constructor(private readonly store: Pick<ChunkWriter, 'put' | 'hold'>) {}

  /** Starts an empty blob. The caller must release `hold`, which protects the chunks from garbage collection. */
  begin(): GrowingBlob {
    return { refs: [], tail: new Uint8Array(), hold: this.store.hold() }
  }

  /**
   * Appends data to a blob, and resolves when everything except `blob.tail` is on disk. After a failure the blob has
   * gaps and must be discarded.
   */
  async append(blob: GrowingBlob, input: AsyncIterable<Uint8Array>): Promise<void> {
    const pending = new Set<Promise<unknown>>()
    const errors: unknown[] = []
    const carry = this.takeMemory()
    writeCarry(carry, blob.tail)
    try {
      for await (const { window, end } of this.windowsOf(input)) {
        const release = await this.turn()
        const stored: Promise<unknown> = this.chunker
          .chunksOf({ memory: window.subarray(0, end), carry })
          .then(chunks => this.put(blob, chunks))
          .catch(error => errors.push(error))
          .finally(() => {
            this.giveBack(window)
            pending.delete(stored)
            release()
          })
        pending.add(stored)
        if (errors.length > 0) break
      }
    } finally {
      await Promise.all(pending)
      blob.tail = Buffer.from(readCarry(carry))
      this.giveBack(carry)
    }
    if (errors.length > 0) throw errors[0]
  }

  /** Stores the tail as the last chunk. */
  async finish(blob: GrowingBlob): Promise<void> {
    if (blob.tail.byteLength === 0) return
    const last = chunkOf(blob.tail)
    blob.tail = new Uint8Array()
    await this.put(blob, [last])
  }

  close(): Promise<void> {
    return this.chunker.close()
  }

  private takeMemory(): Buffer {
    return this.spare.pop() ?? Buffer.from(new SharedArrayBuffer(CHUNK.max + WINDOW_BYTES))
  }

  private giveBack(memory: Buffer): void {
    if (this.spare.length <= MAX_BUSY_WINDOWS) this.spare.push(memory)
  }

  /** Acquires one of the MAX_BUSY_WINDOWS concurrency slots. Resolves to the function that releases it. */
  private turn(): Promise<() => void> {
    return new Promise(granted => void this.busy(() => new Promise<void>(release => granted(release))))
  }

  private async *windowsOf(input: AsyncIterable<Uint8Array>): AsyncGenerator<{ window: Buffer; end: number }> {
    let window: Buffer | undefined
    let end = CHUNK.max
    for await (const piece of input)
      for (let at = 0; at < piece.byteLength;) {
        window ??= this.takeMemory()
        const some = piece.subarray(at, at + window.byteLength - end)
        copyInto(window, end, some)
        at += some.byteLength
        end += some.byteLength
        if (end < window.byteLength) continue
        yield { window, end }
        window = undefined
        end = CHUNK.max
      }
    if (window !== undefined) yield { window, end }
  }

  private put({ refs, hold }: GrowingBlob, chunks: readonly VerifiedChunk[]): Promise<void> {
    for (const { digest, bytes } of chunks) {
      refs.push({ digest, length: bytes.byteLength })
      hold.keep(digest)
    }
    return this.store.put(...new Map(chunks.map(chunk => [chunk.digest, chunk])).values())
  }
}
