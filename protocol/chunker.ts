import { sha256 } from './keys.ts'

/**
 * Content-defined chunking: FastCDC (Xia et al., USENIX ATC 2016) with normalised chunking. Sizes in bytes. Part of the
 * wire format: peers only share chunks when they cut alike, so every constant here is frozen, with golden vectors in test/protocol/chunker.test.ts.
 */
export const CHUNK = { min: 16 * 1024, target: 64 * 1024, max: 256 * 1024 } as const

/** The gear table: entry i is the first four bytes, big-endian, of SHA-256("fleetd gear i"). */
export const GEAR = Int32Array.from(
  { length: 256 },
  (_, index) => Number.parseInt(sha256(Buffer.from(`fleetd gear ${index}`)).slice(0, 8), 16) | 0,
)

// Normalisation level 2: 16 bits are expected to be zero once in 64 KiB; before the target two bits more are asked for,
// after it two fewer. The high bits depend on the last 32 bytes, the low ones on fewer.
const MASK_BEFORE_TARGET = 0xffff_c000 | 0
const MASK_AFTER_TARGET = 0xfffc_0000 | 0

/** The length of the first chunk of `data`, which is the rest of the input or at least CHUNK.max bytes of it. */
export function cut(data: Uint8Array, from = 0): number {
  const length = data.byteLength - from
  if (length <= CHUNK.min) return length
  const target = from + Math.min(length, CHUNK.target)
  const end = from + Math.min(length, CHUNK.max)
  let hash = 0
  let at = from + CHUNK.min
  for (; at < target; at++) {
    hash = ((hash << 1) + GEAR[data[at]!]!) | 0
    if ((hash & MASK_BEFORE_TARGET) === 0) return at + 1 - from
  }
  for (; at < end; at++) {
    hash = ((hash << 1) + GEAR[data[at]!]!) | 0
    if ((hash & MASK_AFTER_TARGET) === 0) return at + 1 - from
  }
  return end - from
}

/** What is cut at a time. Bytes. */
const WINDOW = 4 * CHUNK.max

/**
 * Cuts a stream into chunks. Where the pieces of the input begin and end makes no difference to the result. A chunk is there until the next
 * is asked for, and so long a piece has to be: all go through the same memory, since fresh pages cost more than cutting does.
 */
export async function* chunks(input: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  const window = Buffer.allocUnsafeSlow(WINDOW)
  let filled = 0
  /** Cuts as long as so many bytes are left, and keeps the rest. */
  function* cutDownTo(least: number): Generator<Uint8Array> {
    const held = window.subarray(0, filled)
    let at = 0
    while (filled - at >= least) {
      const length = cut(held, at)
      yield held.subarray(at, at + length)
      at += length
    }
    filled = held.copy(window, 0, at)
  }
  for await (const piece of input)
    for (let at = 0; at < piece.byteLength; ) {
      const some = piece.subarray(at, at + WINDOW - filled)
      window.set(some, filled)
      at += some.byteLength
      filled += some.byteLength
      if (filled === WINDOW) yield* cutDownTo(CHUNK.max)
    }
  yield* cutDownTo(1)
}
