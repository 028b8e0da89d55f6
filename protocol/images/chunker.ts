import { sha256 } from '../identity/keys.ts'

/**
 * Chunk sizes in bytes for FastCDC with normalised chunking (Xia et al., USENIX ATC 2016). Peers share chunks only if
 * they cut identically, so every constant here is frozen; test/protocol/images/chunker.test.ts has golden vectors.
 */
export const CHUNK = { min: 16 * 1024, target: 64 * 1024, max: 256 * 1024 } as const

/** The gear table: entry i is the first four bytes, big-endian, of SHA-256("fleetd gear i"). */
export const GEAR = Int32Array.from(
  { length: 256 },
  (_, index) => Number.parseInt(sha256(Buffer.from(`fleetd gear ${index}`)).slice(0, 8), 16) | 0,
)

// FastCDC normalisation level 2. A 16-bit mask would match once per 64 KiB, the target size, so use two more bits below
// that size and two fewer above it. The masks select the hash's high bits, because those depend on the last 32 input
// bytes, while the low bits depend on fewer.
const MASK_BEFORE_TARGET = 0xffff_c000 | 0
const MASK_AFTER_TARGET = 0xfffc_0000 | 0
/** The window size of the rolling hash. Bytes before the window have been shifted out and no longer affect the hash. */
const HASH_WINDOW_BYTES = 32

/**
 * Returns the length of the chunk that starts at `from`. `data` must extend at least CHUNK.max bytes past `from`, or to
 * the end of the input.
 */
export function cut(data: Uint8Array, from = 0): number {
  const length = data.byteLength - from
  if (length <= CHUNK.min) return length
  const view = new DataView(data.buffer, data.byteOffset + from, Math.min(length, CHUNK.max))
  const target = Math.min(length, CHUNK.target)
  return (
    findCut(view, CHUNK.min, target, MASK_BEFORE_TARGET) ||
    findCut(view, target, view.byteLength, MASK_AFTER_TARGET) ||
    view.byteLength
  )
}

/** The position after the first byte in [start, end) at which the hash matches the mask, or 0. */
function findCut(view: DataView, start: number, end: number, mask: number): number {
  // Using integer-typed locals and reading four bytes at a time makes this loop twice as fast.
  const gear = GEAR
  const bits = mask | 0
  const last = end | 0
  let hash = 0
  let at = Math.max(CHUNK.min, start - HASH_WINDOW_BYTES) | 0
  for (; at < start; at++) hash = ((hash << 1) + gear[view.getUint8(at)]!) | 0
  for (; at + 4 <= last; at += 4) {
    const word = view.getInt32(at, true)
    hash = ((hash << 1) + gear[word & 0xff]!) | 0
    if ((hash & bits) === 0) return at + 1
    hash = ((hash << 1) + gear[(word >>> 8) & 0xff]!) | 0
    if ((hash & bits) === 0) return at + 2
    hash = ((hash << 1) + gear[(word >>> 16) & 0xff]!) | 0
    if ((hash & bits) === 0) return at + 3
    hash = ((hash << 1) + gear[word >>> 24]!) | 0
    if ((hash & bits) === 0) return at + 4
  }
  for (; at < last; at++) {
    hash = ((hash << 1) + gear[view.getUint8(at)]!) | 0
    if ((hash & bits) === 0) return at + 1
  }
  return 0
}

/** The size of the chunking buffer. */
const WINDOW_BYTES = 4 * CHUNK.max

/**
 * Cuts a stream into chunks. The chunk boundaries do not depend on the sizes of the input buffers. Each chunk is valid
 * only until the next one is requested: one output buffer is reused, because allocating costs more than cutting. The
 * caller must also leave the current input buffer unchanged until then.
 */
export async function* chunks(input: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  const window = Buffer.allocUnsafeSlow(WINDOW_BYTES)
  let filled = 0
  /** Yields chunks while at least `least` bytes remain, then moves the rest to the start of the buffer. */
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
    for (let at = 0; at < piece.byteLength;) {
      const some = piece.subarray(at, at + WINDOW_BYTES - filled)
      window.set(some, filled)
      at += some.byteLength
      filled += some.byteLength
      if (filled === WINDOW_BYTES) yield* cutDownTo(CHUNK.max)
    }
  yield* cutDownTo(1)
}
