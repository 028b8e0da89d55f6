import { FleetError } from '../../../protocol/index.ts'
import type { FrameMemory } from '../network.ts'

/** The maximum width of a frame's varint length prefix: five bytes of seven bits each. */
const LENGTH_BITS = 35

/**
 * Assembles length-prefixed frames and passes each to `whole`, copying every byte once. A peer cannot waste much memory
 * by declaring a large frame, because pages are committed only when written. The reader's `take` throws `corrupt` on an
 * oversized frame, and must not be called after that.
 */
export function createFrameReader(
  maxFrame: number,
  memory: Pick<FrameMemory, 'take'>,
  whole: (frame: Uint8Array) => void,
): { take(piece: Uint8Array): void; readonly inTheMiddle: boolean } {
  let length = 0
  let bits = 0
  let frame: Buffer | undefined
  let filled = 0
  return {
    take(piece) {
      for (let at = 0; at < piece.byteLength;) {
        if (frame === undefined) {
          const byte = piece[at++]!
          length += (byte & 0x7f) * 2 ** bits
          bits += 7
          if (length > maxFrame || (byte > 0x7f && bits === LENGTH_BITS))
            throw new FleetError('corrupt', `the peer sent a malformed frame: longer than ${maxFrame} bytes`)
          if (byte > 0x7f) continue
          frame = memory.take(length)
          filled = 0
        }
        const some = Math.min(length - filled, piece.byteLength - at)
        frame.set(at === 0 && some === piece.byteLength ? piece : piece.subarray(at, at + some), filled)
        at += some
        filled += some
        if (filled < length) continue
        const done = frame
        frame = undefined
        length = 0
        bits = 0
        whole(done)
      }
    },
    get inTheMiddle() {
      return frame !== undefined || bits > 0
    },
  }
}
