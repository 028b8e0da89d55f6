import type { Uint8ArrayList } from 'uint8arraylist'
import { connectionField } from '../libp2p/patches/index.ts'

/** The heartbeat: a yamux ping with a reserved id that gets no reply. Heartbeats are most of an idle fleet's traffic. */
export const BEAT: Uint8Array = Uint8Array.of(0, 2, 0, 1, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff)

/**
 * Whether a received chunk is a heartbeat. Encryption preserves write boundaries, so a heartbeat always arrives alone.
 */
export function isBeat(piece: Uint8Array | Uint8ArrayList): boolean {
  if (piece.byteLength !== BEAT.byteLength) return false
  const bytes = piece instanceof Uint8Array ? piece : piece.subarray()
  for (let index = 0; index < BEAT.byteLength; index++) if (bytes[index] !== BEAT[index]) return false
  return true
}

/** A fast path that sends and receives heartbeats directly on an idle socket, bypassing the muxer's queues. */
export interface BeatShortcut {
  /** Sends a heartbeat. Returns false if the socket is busy, in which case the caller must use the muxer. */
  send(): boolean
  /** From now on, a heartbeat that arrives alone goes to `listener` and not to the muxer. */
  listen(listener: () => void): void
}

/** A relayed connection has no socket, and so no shortcut. */
export const beatShortcut = connectionField<BeatShortcut>('shortcut')
