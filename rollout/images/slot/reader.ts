import { createHash, hash } from 'node:crypto'
import { FleetError } from '../../../protocol/errors.ts'
import type { Digest } from '../../../protocol/index.ts'

const WINDOW_BYTES = 2 * 1024 * 1024
/** Extra buffer space for pack record headers, so that a small image still loads in one read. */
const HEADS_BYTES = 4096

/**
 * A loaded chunk. `offset` is its position in the image, and `at` its position in the buffer. `at` is null for an
 * all-zero chunk.
 */
export interface LoadedChunk {
  readonly digest: Digest
  readonly offset: number
  readonly length: number
  readonly at: number | null
  /** The chunk needs no rehashing: it was just downloaded and verified, and its CRC-32 still matches. */
  readonly isFresh?: boolean
}

/** The calls that a worker thread makes to the image store. */
export interface ChunkCalls {
  /** Loads consecutive chunks, starting with the chunk at `offset`. Throws `not-found` if the first is missing. */
  load(image: Digest, offset: number, memory: SharedArrayBuffer): Promise<readonly LoadedChunk[]>
  /** Reports a chunk that failed its digest check, so that the store can remove it. Always throws. */
  reject(chunk: Digest): Promise<never>
}

/** Random access to the bytes of an image or a buffer. */
export interface ContentReader {
  readonly size: number
  /** Returns a non-empty prefix of the range [offset, end). The buffer is valid until the next call. */
  piece(offset: number, end: number): Promise<Buffer>
}

/** A byte range of an image. If `sha256` is set, the digest is verified once the whole range has been read. */
export interface Range {
  readonly offset: number
  readonly size: number
  readonly sha256?: Digest
}

interface Window {
  readonly memory: SharedArrayBuffer
  readonly chunks: readonly LoadedChunk[]
}

/** Reads an image's verified content, prefetching the next window of chunks in the background. */
export class ImageReader implements ContentReader {
  #window: Window
  #spare: SharedArrayBuffer
  #next: Promise<readonly LoadedChunk[]> = Promise.resolve([])
  #chunk: { readonly offset: number; readonly bytes: Buffer } = { offset: 0, bytes: Buffer.alloc(0) }
  #zeros = Buffer.alloc(0)

  constructor(
    private readonly image: Digest,
    readonly size: number,
    private readonly store: ChunkCalls,
    private readonly signal: AbortSignal,
  ) {
    const bytes = Math.min(WINDOW_BYTES, size + HEADS_BYTES)
    this.#window = { memory: new SharedArrayBuffer(bytes), chunks: [] }
    this.#spare = new SharedArrayBuffer(bytes)
  }

  async piece(offset: number, end: number): Promise<Buffer> {
    if (offset < this.#chunk.offset || offset >= this.#chunk.offset + this.#chunk.bytes.byteLength)
      this.#chunk = await this.#chunkAt(offset)
    return this.#chunk.bytes.subarray(offset - this.#chunk.offset, end - this.#chunk.offset)
  }

  async #chunkAt(offset: number): Promise<{ offset: number; bytes: Buffer }> {
    this.signal.throwIfAborted()
    const chunk = holding(this.#window.chunks, offset) ?? (await this.#move(offset))
    const { digest, at, length, offset: start, isFresh = false } = chunk
    if (at === null) {
      if (this.#zeros.byteLength !== length) this.#zeros = Buffer.alloc(length)
      return { offset: start, bytes: this.#zeros }
    }
    const bytes = Buffer.from(this.#window.memory, at, length)
    if (!isFresh && hash('sha256', bytes) !== digest) await this.store.reject(digest)
    return { offset: start, bytes }
  }

  async #move(offset: number): Promise<LoadedChunk> {
    const memory = this.#spare
    let chunks = await this.#next
    if (holding(chunks, offset) === undefined) chunks = await this.store.load(this.image, offset, memory)
    this.#spare = this.#window.memory
    this.#window = { memory, chunks }
    const end = chunks.at(-1)!.offset + chunks.at(-1)!.length
    // Ignore prefetch errors: the window is loaded again when it is needed, and any error surfaces then.
    this.#next = end < this.size ? this.store.load(this.image, end, this.#spare).catch(() => []) : Promise.resolve([])
    return holding(chunks, offset)!
  }
}

const holding = (chunks: readonly LoadedChunk[], offset: number): LoadedChunk | undefined =>
  chunks.find(chunk => chunk.offset <= offset && offset < chunk.offset + chunk.length)

/**
 * Passes a range to `take` in pieces, stopping if `take` returns false. Returns whether the whole range was read.
 * Throws `corrupt` if the range does not match its digest.
 */
export async function readRange(
  reader: ContentReader,
  { offset, size, sha256 }: Range,
  take: (piece: Buffer, position: number) => unknown,
): Promise<boolean> {
  const digest = sha256 === undefined ? undefined : createHash('sha256')
  for (let done = 0; done < size;) {
    const piece = await reader.piece(offset + done, offset + size)
    if (take(piece, done) === false) return false
    digest?.update(piece)
    done += piece.byteLength
  }
  if (digest !== undefined && digest.digest('hex') !== sha256)
    throw new FleetError('corrupt', `blob ${sha256?.slice(0, 12)} of the image does not match its digest`)
  return true
}

export const bufferReader = (bytes: Uint8Array): ContentReader => ({
  size: bytes.byteLength,
  piece: async (offset, end) => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).subarray(offset, end),
})
