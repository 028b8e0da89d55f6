import { hash } from 'node:crypto'
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Digest } from '../identity/ids.ts'
import { CHUNK, cut } from '../images/chunker.ts'
import type { ChunkRef } from '../images/manifest.ts'
import type { Tree } from './parts.ts'

/** The size of the read buffer. It fits in the CPU cache while the data is read, chunked and hashed. */
const WINDOW_BYTES = 4 * CHUNK.max

export interface CutChunk {
  readonly ref: ChunkRef
  /**
   * The chunk's data, valid only until the next chunk is requested. Absent if the chunk was already known and so was
   * not read.
   */
  readonly bytes?: Buffer
}

/**
 * Splits a tree into the same chunks as `chunks(tree.bytes())`. `known` may return an already known chunk for a
 * position, in which case that chunk is not read. After the last chunk, throws `conflict` if the source has changed.
 */
export async function* cutTree(
  tree: Tree,
  signal: AbortSignal,
  known: (position: number) => ChunkRef | undefined = () => undefined,
): AsyncGenerator<CutChunk> {
  const window = new Window(tree)
  const cutFirst = createCutter()
  for (let position = 0; position < tree.size;) {
    const ref = known(position)
    if (ref === undefined && !window.holds(position)) {
      await nextTurn()
      signal.throwIfAborted()
      window.moveTo(position)
    }
    const chunk = ref === undefined ? cutFirst(window.from(position)) : { ref }
    yield chunk
    position += chunk.ref.length
  }
  await tree.assertUnchanged()
}

/**
 * Creates a function that cuts and hashes the first chunk of a buffer. It caches the last maximum-size chunk, because a
 * hole in a sparse file produces many identical chunks of that size, and comparing them is faster than hashing them.
 */
function createCutter(): (data: Buffer) => CutChunk {
  const longest = Buffer.allocUnsafeSlow(CHUNK.max)
  let longestRef: ChunkRef | undefined
  return data => {
    const head = data.subarray(0, CHUNK.max)
    if (longestRef !== undefined && head.equals(longest)) return { ref: longestRef, bytes: head }
    const bytes = data.subarray(0, cut(data))
    const ref = { digest: hash('sha256', bytes) as Digest, length: bytes.byteLength }
    if (ref.length === CHUNK.max) {
      bytes.copy(longest)
      longestRef = ref
    }
    return { ref, bytes }
  }
}

/** A sliding buffer over the bytes of a tree. It only moves forward. */
class Window {
  readonly #tree: Tree
  readonly #memory = Buffer.allocUnsafeSlow(WINDOW_BYTES)
  #start = 0
  #end = 0

  constructor(tree: Tree) {
    this.#tree = tree
  }

  /** Whether the buffer has enough bytes to find the end of the chunk that starts at `position`. */
  holds(position: number): boolean {
    return this.#end >= Math.min(position + CHUNK.max, this.#tree.size)
  }

  moveTo(position: number): void {
    const kept = position < this.#end ? this.from(position).copy(this.#memory) : 0
    // After skipping known chunks, read only one chunk's worth, because the changed range is often short.
    const length = Math.min(kept === 0 ? CHUNK.max : WINDOW_BYTES, this.#tree.size - position)
    this.#tree.read(this.#memory.subarray(kept, length), position + kept)
    this.#start = position
    this.#end = position + length
  }

  from(position: number): Buffer {
    return this.#memory.subarray(position - this.#start, this.#end - this.#start)
  }
}
