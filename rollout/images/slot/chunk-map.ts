import { decodeEntries } from '../../../protocol/images/chunk-index.ts'

/** Finds the bytes of one image in another, by the chunks that they share. */
export class ChunkMap {
  /** The offset of each chunk of the image, and then its size. */
  readonly #starts: number[] = [0]
  /** For each chunk of the image, how much further on the other image has it. Undefined if it does not. */
  readonly #shifts: (number | undefined)[] = []

  /** Takes the encoded chunk indexes of both images. */
  constructor(index: Uint8Array, otherIndex: Uint8Array) {
    const digestAt = new Map<number, string>()
    const firstOffsetOf = new Map<string, number>()
    let offset = 0
    for (const { digest, length } of decodeEntries(otherIndex)) {
      digestAt.set(offset, digest)
      if (!firstOffsetOf.has(digest)) firstOffsetOf.set(digest, offset)
      offset += length
    }
    let shift = 0
    for (const { digest, length } of decodeEntries(index)) {
      const start = this.#starts.at(-1)!
      // A chunk may occur several times, so prefer the place that continues the last match.
      const found = digestAt.get(start + shift) === digest ? start + shift : firstOffsetOf.get(digest)
      if (found !== undefined) shift = found - start
      this.#shifts.push(found === undefined ? undefined : shift)
      this.#starts.push(start + length)
    }
  }

  /** Where the other image has the byte at `offset`. */
  otherOffset(offset: number): number | undefined {
    const shift = this.#shifts[lastAtMost(this.#starts, offset)]
    return shift === undefined ? undefined : offset + shift
  }

  /** Whether the other image has the whole range, in one piece, from `otherOffset(start)` on. */
  isShared(start: number, end: number): boolean {
    const first = lastAtMost(this.#starts, start)
    for (let at = first + 1; this.#starts[at]! < end; at++) if (this.#shifts[at] !== this.#shifts[first]) return false
    return this.#shifts[first] !== undefined
  }
}

/** The position of the last of the ascending numbers that is at most `limit`, or -1. */
export function lastAtMost(numbers: readonly number[], limit: number): number {
  let [low, high] = [-1, numbers.length - 1]
  while (low < high) {
    const middle = (low + high + 1) >> 1
    if (numbers[middle]! <= limit) low = middle
    else high = middle - 1
  }
  return low
}
