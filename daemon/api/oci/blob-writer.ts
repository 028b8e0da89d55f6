import pLimit from 'p-limit'
import { CHUNK, type ChunkRef } from '../../../protocol/index.ts'
import { type ChunkWriter, chunkOf, type Hold, type VerifiedChunk } from '../../../rollout/index.ts'
import { copyInto, readCarry, writeCarry } from './chunk-window.ts'
import { ChunkerThread } from './chunker-thread.ts'

/** New data in one window. */
const WINDOW_BYTES = 1024 * 1024
/** Windows of all uploads that are being cut or written. The store needs several per sync. */
const MAX_BUSY_WINDOWS = 12

/** A blob on its way into the store. */
export interface GrowingBlob {
  /** Its chunks so far. */
  readonly refs: ChunkRef[]
  /** The bytes after them, which are less than a chunk. Replaced, never changed. */
  tail: Uint8Array
  readonly hold: Hold
}

/** Writes blobs straight into the chunk store. They get the same chunks however their data is split. */
export class BlobWriter {
  private readonly spare: Buffer[] = []
  private readonly busy = pLimit(MAX_BUSY_WINDOWS)
  private readonly chunker = new ChunkerThread(() => this.spare.splice(0))

  constructor(private readonly store: Pick<ChunkWriter, 'put' | 'hold'>) {}

  /** The caller releases the blob's hold. */
  begin(): GrowingBlob {
    return { refs: [], tail: new Uint8Array(), hold: this.store.hold() }
  }

  /** Resolves when all but the tail is durable. After a failure the blob has gaps, and must be dropped. */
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

  /** Waits until another window may be busy. Resolves to the function that ends its turn. */
  private turn(): Promise<() => void> {
    return new Promise(granted => void this.busy(() => new Promise<void>(release => granted(release))))
  }

  private async *windowsOf(input: AsyncIterable<Uint8Array>): AsyncGenerator<{ window: Buffer; end: number }> {
    let window: Buffer | undefined
    let end = CHUNK.max
    for await (const piece of input)
      for (let at = 0; at < piece.byteLength; ) {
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
