import { availableParallelism } from 'node:os'
import { promisify } from 'node:util'
import { brotliCompress, brotliDecompress, constants } from 'node:zlib'
import pLimit from 'p-limit'

/**
 * The codec for chunks on the wire, which every release has. Brotli (RFC 7932) is fast enough to saturate a slow link,
 * and its output is smaller than that of zlib.
 */
export type Compression = 'br'
export const COMPRESSIONS: readonly Compression[] = ['br']

/** Brotli quality, 0 to 11. Level 4 is 50% faster but its output is about 11% larger; level 6 gains nothing. */
const QUALITY = 5
/**
 * The Brotli window of 256 KiB, which fits the largest chunk. `bits` is the log2 of that size, and `code` is how a
 * stream's first four bits encode it (RFC 7932, 9.1).
 */
const WINDOW = { bits: 18, code: 0b0011 } as const
/**
 * A chunk is sent compressed only if it shrinks below this fraction of its size. A smaller saving is not worth the cost
 * of decompressing.
 */
const MAX_COMPRESSED_RATIO = 0.95
/** The number of bytes sampled to estimate whether a chunk is compressible. */
const SAMPLE_BYTES = 1024
/**
 * Collision entropy (Rényi, 1961), in bits per byte, above which a chunk is considered incompressible. Random or
 * already compressed data measures 8 ± 0.03.
 */
const INCOMPRESSIBLE_BITS = 7.8

/**
 * Brotli competes with file I/O for libuv's four threads, and takes CPU time from the thread that answers probes.
 * Compression and decompression are therefore each limited to half of the cores, and to two threads.
 */
const concurrency = Math.max(1, Math.min(2, availableParallelism() >> 1))
const compressors = pLimit(concurrency)
const decompressors = pLimit(concurrency)

const brotliEncode = promisify(brotliCompress)
const brotliDecode = promisify(brotliDecompress)

/** Guesses from a byte sample whether data is compressible. Takes microseconds, but misses long-range repetition. */
export function looksCompressible(bytes: Uint8Array): boolean {
  const sampled = Math.min(SAMPLE_BYTES, bytes.byteLength)
  const step = Math.floor(bytes.byteLength / sampled)
  const counts = new Uint16Array(256)
  let equalPairs = 0
  for (let at = 0, end = sampled * step; at < end; at += step) equalPairs += counts[bytes[at]!]!++
  return equalPairs > (sampled * (sampled - 1)) / 2 / 2 ** INCOMPRESSIBLE_BITS
}

/** Waits for a free thread and compresses a chunk. Returns undefined if compression saves too little. */
export function compress(bytes: Uint8Array): Promise<Uint8Array | undefined> {
  return compressors(async () => {
    const params = {
      [constants.BROTLI_PARAM_QUALITY]: QUALITY,
      [constants.BROTLI_PARAM_LGWIN]: WINDOW.bits,
      [constants.BROTLI_PARAM_SIZE_HINT]: bytes.byteLength,
    }
    const packed = await brotliEncode(bytes, { params, chunkSize: Math.max(1024, bytes.byteLength) })
    return packed.byteLength < MAX_COMPRESSED_RATIO * bytes.byteLength ? packed : undefined
  })
}

/**
 * Decompresses a chunk. Undefined unless the input could have come from `compress` and yields exactly `length` bytes.
 * Output and window size are both bounded, because a few hostile bytes can make a decoder allocate 16 MiB.
 */
export async function decompress(packed: Uint8Array, length: number): Promise<Uint8Array | undefined> {
  if (packed.byteLength >= length || (packed[0]! & 0b1111) !== WINDOW.code) return undefined
  return decompressors(async () => {
    try {
      const bytes = await brotliDecode(packed, { chunkSize: Math.max(1024, length), maxOutputLength: length })
      return bytes.byteLength === length ? bytes : undefined
    } catch {
      return undefined
    }
  })
}
