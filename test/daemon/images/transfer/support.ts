import type { Pacer } from '../../../../daemon/images/transfer/pacer.ts'
import { createThrottle, type ThrottleLimits } from '../../../../daemon/images/transfer/throttle.ts'
import { type Digest, millis } from '../../../../protocol/index.ts'
import { checksumOf, writeHead } from '../../../../rollout/images/packs/format.ts'
import { createBudgetTracker, HEADROOM, type ImageStore, type VerifiedChunk } from '../../../../rollout/index.ts'

/** Creates a throttle with the given limits, for a node in zone `near` whose peers are all in zone `far`. */
export const throttled = (limits: () => ThrottleLimits, tracker = createBudgetTracker()) =>
  createThrottle({
    zone: () => 'near',
    zoneOf: () => 'far',
    limits,
    tracker,
    now: () => millis(Date.now()),
  })

/** A throttle with no rate limit and no budget. */
export const unthrottled = throttled(() => ({ zones: {}, budget: undefined }))

/** A pacer that treats the link as fast, so that senders never wait for flow-control credit. */
export const unpaced: Pacer = {
  free: true,
  lane: () => ({ take: async () => 0, came() {}, settled() {} }),
  heard() {},
}

/** Implements the chunk methods of an image store on top of the in-memory map `held`. */
export const chunksIn = (
  held: Map<Digest, VerifiedChunk>,
): Pick<ImageStore, 'has' | 'read' | 'readMany' | 'put' | 'putCold'> => ({
  has: digest => held.has(digest),
  read: async digest => held.get(digest)?.bytes,
  async readMany(chunks, into) {
    let end = 0
    return chunks.map(({ digest, length }) => {
      end += HEADROOM + length
      const chunk = held.get(digest)
      if (chunk === undefined) return undefined
      writeHead(into, end - length - HEADROOM, { digest, length, synced: 0, checksum: checksumOf(chunk.bytes) })
      into.set(chunk.bytes, end - length)
      return into.subarray(end - length, end)
    })
  },
  putCold(...chunks) {
    return this.put(...chunks)
  },
  async put(...chunks) {
    for (const chunk of chunks) held.set(chunk.digest, chunk)
  },
})
