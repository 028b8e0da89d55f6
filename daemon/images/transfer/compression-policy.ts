/** The number of bytes per throughput sample. It is large enough that data still in flight hardly skews the result. */
export const SAMPLE_BYTES = 1024 * 1024
/** How long a measurement of the uncompressed rate stays valid. */
const RATE_TTL_MS = 30_000
/**
 * If a link was recently fast enough to need no compression, compression is switched off again after this many
 * throughput samples, to see whether the link has recovered.
 */
const SAMPLES_UNTIL_RETRY = 2

/**
 * Decides whether to compress a channel's chunks by comparing throughput (chunk bytes per elapsed time) with and
 * without compression. Kernel buffers do not inflate this measurement, because the peer requests more chunks only as
 * earlier ones arrive. The policy does no I/O.
 */
export interface CompressionPolicy {
  /** Whether to compress the next chunk, if it is compressible. */
  readonly shouldCompress: boolean
  /** Records that a chunk was sent. `packing` is the time spent compressing it. All times are in milliseconds. */
  sent(now: number, chunk: { readonly bytes: number; readonly packing: number }): void
  /** Records what the receiver last said. A busy one gets plain chunks, since it is slower than the link. */
  receiverIs(state: 'busy' | 'ready'): void
}

export function createCompressionPolicy(start: number): CompressionPolicy {
  // Start with compression on, because an image update often finishes before the first throughput sample does.
  let shouldCompress = true
  let slice = { start, bytes: 0, packed: 0, packing: 0 }
  let plain: { readonly rate: number; readonly at: number } | undefined
  /** Compression speed in bytes per millisecond, including the wait for a thread. */
  let compressionRate = 0
  let fastAt = Number.NEGATIVE_INFINITY
  let compressedSamples = 0
  let isReceiverBusy = false
  /** Changes only between samples, so that the busy start of a download does not leave a small update uncompressed. */
  let isSuspended = false

  const decide = (now: number): void => {
    const time = Math.max(0.001, now - slice.start)
    const rate = slice.bytes / time
    if (shouldCompress) {
      if (slice.packing > 0) compressionRate = slice.packed / slice.packing
      const held = plain !== undefined && now - plain.at < RATE_TTL_MS ? plain.rate : Number.POSITIVE_INFINITY
      // If at least half of the time goes to compressing, that may be the bottleneck, so try sending uncompressed.
      const pays = slice.packing < time / 2 || rate > held
      // Retry without compression if the link was fast recently. A brief disk stall at the receiver makes the link look
      // slow and turns compression on. The cost of decompressing could then keep the throughput low indefinitely.
      const mayHaveRecovered = ++compressedSamples >= SAMPLES_UNTIL_RETRY && now - fastAt < RATE_TTL_MS
      shouldCompress = pays && !mayHaveRecovered
    } else {
      plain = { rate, at: now }
      shouldCompress = rate < compressionRate * 0.75
      compressedSamples = 0
      if (!shouldCompress) fastAt = now
    }
  }
  const ended = (now: number): void => {
    // The rate of a busy receiver says nothing about the link.
    if (!isSuspended && !isReceiverBusy) decide(now)
    isSuspended = isReceiverBusy
    slice = { start: now, bytes: 0, packed: 0, packing: 0 }
  }

  return {
    get shouldCompress() {
      return shouldCompress && !isSuspended
    },
    receiverIs(state) {
      isReceiverBusy = state === 'busy'
    },
    sent(now, { bytes, packing }) {
      slice.bytes += bytes
      slice.packing += packing
      if (packing > 0) slice.packed += bytes
      if (slice.bytes >= SAMPLE_BYTES) ended(now)
    },
  }
}
