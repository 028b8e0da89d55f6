import type { BundleSource } from '../../../rollout/index.ts'

export interface MemorySource extends BundleSource {
  /** The total number of bytes read so far. */
  readonly given: number
  /** The size of the largest read. */
  readonly largest: number
}

/** Creates an in-memory bundle source that has a known size, like a file, or an unknown size, like a stream. */
export function memorySource(bytes: Uint8Array, sizeKnown = true): MemorySource {
  let at = 0
  let given = 0
  let largest = 0
  return {
    size: sizeKnown ? bytes.byteLength : undefined,
    get given() {
      return given
    },
    get largest() {
      return largest
    },
    async read(length) {
      largest = Math.max(largest, length)
      const piece = bytes.slice(at, at + length)
      at += piece.byteLength
      given += piece.byteLength
      return piece
    },
    async skip(length) {
      at += length
    },
  }
}
