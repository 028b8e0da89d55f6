import type { ChunkRef, Digest } from '../../protocol/index.ts'
import type { ChunkReader, StoredImage } from './store.ts'

/** Tracks the chunks of a download as they arrive, so that unpacking can run during or right after the download. */
export class Arrivals {
  readonly #store: Pick<ChunkReader, 'has'>
  /** The chunks that the store lacked at the start, with their lengths. */
  readonly #expected = new Map<Digest, number>()
  readonly #waiting = new Set<() => void>()
  #hasEnded = false

  constructor(store: Pick<ChunkReader, 'has'>, { index }: Pick<StoredImage, 'index'>) {
    this.#store = store
    for (const { digest, length } of index) if (!store.has(digest)) this.#expected.set(digest, length)
  }

  missingBytes(): number {
    let bytes = 0
    for (const [chunk, length] of this.#expected) if (!this.#store.has(chunk)) bytes += length
    return bytes
  }

  /** Whether the chunk is part of this download, which verifies each chunk's digest just before storing the chunk. */
  isFresh(chunk: Digest): boolean {
    return this.#expected.has(chunk)
  }

  /** Waits until the download has stored these chunks. Also resolves if the download ends or `signal` aborts. */
  until(chunks: readonly ChunkRef[], signal: AbortSignal): Promise<void> {
    const isAwaited = ({ digest }: ChunkRef): boolean => this.#expected.has(digest) && !this.#store.has(digest)
    return new Promise(resolve => {
      const recheck = (): void => {
        if (!this.#hasEnded && !signal.aborted && chunks.some(isAwaited)) return
        this.#waiting.delete(recheck)
        signal.removeEventListener('abort', recheck)
        resolve()
      }
      this.#waiting.add(recheck)
      signal.addEventListener('abort', recheck)
      recheck()
    })
  }

  /** Call when more chunks are stored. */
  progressed(): void {
    for (const recheck of this.#waiting) recheck()
  }

  /** Call when the download has succeeded or failed. */
  end(): void {
    this.#hasEnded = true
    this.progressed()
  }
}
