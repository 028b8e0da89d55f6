import { assertFits } from './size-limit.ts'

const PIECE_BYTES = 256 * 1024

/** A byte range of an image's content, such as one member of a tar with its header and padding. */
export interface Part {
  /** The name of a tar's member. That of a directory ends with a slash. */
  readonly name?: string
  readonly size: number
  /**
   * The build cache key: parts with equal identities have equal bytes. Undefined if the bytes could change undetected.
   */
  readonly identity: string | undefined
  /** Fills `into` with the bytes from `position` on. */
  read(into: Uint8Array, position: number): void
}

/** The content of an image: a canonical tar, or one file. Reading throws `conflict` if a source file has changed. */
export interface Tree {
  /** Warnings about anything that the image drops or that will not work on a host. */
  readonly warnings: readonly string[]
  readonly size: number
  readonly parts: readonly Part[]
  /** Synchronously fills `into` with the bytes that start at `position`, reading only the files in that range. */
  read(into: Uint8Array, position: number): void
  /** Throws `conflict`, naming the path, if the source has changed since it was listed. */
  assertUnchanged(): void | Promise<void>
  /** Streams all bytes, then calls `assertUnchanged`. May be called more than once. */
  bytes(): AsyncIterable<Uint8Array>
}

export function joinParts(
  parts: readonly Part[],
  warnings: readonly string[],
  assertUnchanged: Tree['assertUnchanged'],
): Tree {
  const starts = new Float64Array(parts.length + 1)
  for (const [index, part] of parts.entries()) starts[index + 1] = starts[index]! + part.size
  const size = starts[parts.length]!
  assertFits(size, 'the source')
  const read: Tree['read'] = (into, position) => {
    for (let index = indexAt(starts, position), filled = 0; filled < into.byteLength; index++) {
      const end = Math.min(into.byteLength, starts[index + 1]! - position)
      parts[index]!.read(into.subarray(filled, end), position + filled - starts[index]!)
      filled = end
    }
  }
  async function* bytes(): AsyncGenerator<Uint8Array> {
    for (let position = 0; position < size; position += PIECE_BYTES) {
      const piece = Buffer.allocUnsafe(Math.min(PIECE_BYTES, size - position))
      read(piece, position)
      yield piece
    }
    await assertUnchanged()
  }
  return { warnings, size, parts, read, assertUnchanged, bytes }
}

/** The last index whose start is at or before `position`. */
function indexAt(starts: Float64Array, position: number): number {
  let [low, high] = [0, starts.length - 1]
  while (low < high) {
    const middle = (low + high + 1) >>> 1
    if (starts[middle]! <= position) low = middle
    else high = middle - 1
  }
  return low
}
