import { hash } from 'node:crypto'

/** The gear hash table: a random number per byte value. Importing the chunker's table would load all of `protocol`. */
const GEAR = Int32Array.from({ length: 256 }, (_, byte) => hash('sha256', `similar ${byte}`, 'buffer').readInt32BE())
/** Limits the fingerprint table to 2^20 slots of 8 bytes. Content that would overfill it is sampled more sparsely. */
const MAX_SLOT_BITS = 20
/** The densest sampling is one fingerprint in 2^6 bytes. */
const MIN_SPACING_BITS = 6
/** The number of bytes that a fingerprint covers, which equals the window size of the rolling gear hash. */
const SPAN_BYTES = 32

/** Finds the chunks that share content with a given chunk, using fingerprints at content-defined positions. Pure. */
export interface SimilarityIndex {
  fingerprintsOf(bytes: Uint8Array): number[]
  /** Maps each fingerprint to this chunk, replacing any earlier chunk with the same fingerprint. */
  add(chunk: number, fingerprints: readonly number[]): void
  /** Returns the chunks with any of these fingerprints, best match first, and the share of fingerprints matched. */
  matches(fingerprints: readonly number[]): { chunks: number[]; similarity: number }
}

/** Creates an empty similarity index, sized for chunks that total `totalBytes`. */
export function createSimilarityIndex(totalBytes: number): SimilarityIndex {
  const sizeBits = Math.ceil(Math.log2(Math.max(totalBytes, 2 ** 16)))
  const spacingBits = Math.max(MIN_SPACING_BITS, sizeBits + 1 - MAX_SLOT_BITS)
  const slotBits = sizeBits + 1 - spacingBits
  const keys = new Int32Array(2 ** slotBits)
  const chunks = new Int32Array(2 ** slotBits).fill(-1)
  const slotOf = (fingerprint: number): number => fingerprint >>> (32 - slotBits)

  return {
    fingerprintsOf: bytes => sample(bytes, -1 << (32 - spacingBits)),
    add(chunk, fingerprints) {
      for (const fingerprint of fingerprints) {
        keys[slotOf(fingerprint)] = fingerprint
        chunks[slotOf(fingerprint)] = chunk
      }
    },
    matches(fingerprints) {
      const votes = new Map<number, number>()
      const distinct = new Set(fingerprints)
      for (const fingerprint of distinct) {
        const chunk = chunks[slotOf(fingerprint)]!
        if (chunk >= 0 && keys[slotOf(fingerprint)] === fingerprint) votes.set(chunk, (votes.get(chunk) ?? 0) + 1)
      }
      const ranked = [...votes].sort(([a, forA], [b, forB]) => forB - forA || a - b)
      const found = ranked.reduce((sum, [, count]) => sum + count, 0)
      return { chunks: ranked.map(([chunk]) => chunk), similarity: found / Math.max(1, distinct.size) }
    },
  }
}

/**
 * Computes fingerprints by hashing the SPAN_BYTES bytes before each position at which the rolling gear hash has no bit
 * of `mask` set.
 */
function sample(bytes: Uint8Array, mask: number): number[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const [gear, end] = [GEAR, bytes.length]
  const fingerprints: number[] = []
  for (let at = 0, rolling = 0, next = SPAN_BYTES; at < end;) {
    rolling = ((rolling << 1) + gear[bytes[at++]!]!) | 0
    if ((rolling & mask) !== 0 || at < next) continue
    let fingerprint = 0
    for (let word = at - SPAN_BYTES; word < at; word += 4)
      fingerprint = Math.imul(fingerprint ^ (fingerprint >>> 15) ^ view.getInt32(word, true), 0x9e37_79b1)
    fingerprints.push(fingerprint)
    // Keep samples apart: in a run of identical bytes, every position could otherwise qualify.
    next = at + SPAN_BYTES / 2
  }
  return fingerprints
}
