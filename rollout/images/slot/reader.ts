import { createHash, hash } from 'node:crypto'
import { FleetError } from '../../../protocol/errors.ts'
import type { Digest } from '../../../protocol/index.ts'

const WINDOW_BYTES = 2 * 1024 * 1024
/** Room for the record heads of an image that fits one window. */
const HEADS_BYTES = 4096

/** A chunk that starts at `offset` in its image. `at` is its place in the memory, or null if it is all zeros. */
export interface LoadedChunk {
  readonly digest: Digest
  readonly offset: number
  readonly length: number
  readonly at: number | null
  /** It was hashed when it was downloaded for this job, and has matched its CRC-32 since. */
  readonly isFresh?: boolean
}

/** What a job asks of the store. */
export interface ChunkCalls {
  /** Loads consecutive chunks, from the one that holds `offset` on. Throws `not-found` if that one is missing. */
  load(image: Digest, offset: number, memory: SharedArrayBuffer): Promise<readonly LoadedChunk[]>
  /** Lets the store drop a chunk that does not match its digest. Always throws. */
  reject(chunk: Digest): Promise<never>
}

/** Reads any range of some content. */
export interface ContentReader {
  readonly size: number
  /** At least one byte from `offset` on, and none from `end` on. It is valid until the next call. */
  piece(offset: number, end: number): Promise<Buffer>
}

/** A part of an image's content. If it has a `sha256`, reading it to the end checks that. */
export interface Range {
  readonly offset: number
  readonly size: number
  readonly sha256?: Digest
}

interface Window {
  readonly memory: SharedArrayBuffer
  readonly chunks: readonly LoadedChunk[]
}

/** Reads an image's verified content, and loads the next window meanwhile. */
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
    // A failure shows when that window is needed, and is loaded again.
    this.#next = end < this.size ? this.store.load(this.image, end, this.#spare).catch(() => []) : Promise.resolve([])
    return holding(chunks, offset)!
  }
}

const holding = (chunks: readonly LoadedChunk[], offset: number): LoadedChunk | undefined =>
  chunks.find(chunk => chunk.offset <= offset && offset < chunk.offset + chunk.length)

/**
 * Passes a range to `take` in pieces, until that returns false. Returns whether it took all. Throws `corrupt` if the
 * range does not match its digest.
 */
export async function readRange(
  reader: ContentReader,
  { offset, size, sha256 }: Range,
  take: (piece: Buffer, position: number) => unknown,
): Promise<boolean> {
  const digest = sha256 === undefined ? undefined : createHash('sha256')
  for (let done = 0; done < size; ) {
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
