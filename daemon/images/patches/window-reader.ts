import { type Digest, FleetError, type NodeId } from '../../../protocol/index.ts'
import { fromRuns, invalidPatch } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { allowance, type PatchContext } from './context.ts'
import { MAX_PIECE_BYTES, patchId, READ } from './wire.ts'

const REQUEST_TIMEOUT_MS = 10_000
/** A read fails if the peer takes this long to send the next MIN_PIECE_BYTES or the rest of a window. */
const STALL_MS = 30_000
const MIN_PIECE_BYTES = 4 * 1024
/**
 * The target queueing delay for each piece of a patch, on top of the round-trip time. The piece size is adjusted to
 * meet this target, so that the transfer does not delay probes.
 */
const QUEUE_MS = 250

/** Downloads the windows of one patch from one peer, in small pieces and within this host's rate limits. */
export interface WindowReader {
  /**
   * Fetches the size and chunk positions of one part (window) of the patch, without its content. Returns undefined
   * after the last part.
   */
  describe(window: number): Promise<{ readonly size: number; readonly targets: number[] } | undefined>
  read(window: number, size: number): Promise<Uint8Array>
}

/**
 * Creates a window reader. Its methods throw `timeout` if the peer stalls and `corrupt` if a response is invalid, and
 * pass on the error of a failed request.
 */
export function createWindowReader(
  { network, throttle, traffic, now }: PatchContext,
  { peer, image, base }: { peer: NodeId; image: Digest; base: Digest },
  signal: AbortSignal,
): WindowReader {
  let pieceBytes = MIN_PIECE_BYTES
  let roundTripMs = Number.POSITIVE_INFINITY
  /** Bytes that the rate limiter has granted but that have not been received yet. */
  let credit = 0

  const ask = async (window: number, offset: number, length: number) => {
    const start = now()
    const request = { patch: patchId(image, base), window, offset, length }
    const response = await READ.call(network, peer, request, timeLimit(REQUEST_TIMEOUT_MS, signal))
    const tookMs = now() - start
    roundTripMs = Math.min(roundTripMs, tookMs)
    return { response, tookMs, queuedMs: tookMs - roundTripMs }
  }
  const stalled = (): FleetError =>
    new FleetError('timeout', `the image patch download made no progress for ${STALL_MS / 1000} s`)

  return {
    async describe(window) {
      for (const start = now(); now() - start < STALL_MS;) {
        const { response } = await ask(window, 0, 0)
        if (response === 'end') return undefined
        if (response !== 'pending') return { size: response.size, targets: fromRuns(response.targets) }
      }
      throw stalled()
    },
    async read(window, size) {
      const encoded = new Uint8Array(size)
      let progress = { offset: 0, waitedMs: 0 }
      for (let offset = 0; offset < size;) {
        signal.throwIfAborted()
        const wanted = Math.min(pieceBytes, size - offset)
        if (credit < wanted) credit += await allowance(throttle.down, peer, wanted - credit, signal)
        const length = Math.min(wanted, credit)
        if (length === 0) continue
        const { response, tookMs, queuedMs } = await ask(window, offset, length)
        if (typeof response === 'string' || response.bytes.byteLength > length)
          throw invalidPatch('the peer did not send the requested part of the patch')
        encoded.set(response.bytes, offset)
        offset += response.bytes.byteLength
        credit -= response.bytes.byteLength
        traffic.at(image, peer).received += response.bytes.byteLength
        if (queuedMs > QUEUE_MS) pieceBytes = Math.max(MIN_PIECE_BYTES, pieceBytes / 2)
        else if (queuedMs < QUEUE_MS / 2 && length === pieceBytes) pieceBytes = Math.min(MAX_PIECE_BYTES, 2 * length)
        progress.waitedMs += tookMs
        if (offset - progress.offset >= MIN_PIECE_BYTES) progress = { offset, waitedMs: 0 }
        if (progress.waitedMs > STALL_MS) throw stalled()
      }
      return encoded
    },
  }
}
