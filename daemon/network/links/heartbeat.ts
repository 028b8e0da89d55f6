import type { Uint8ArrayList } from 'uint8arraylist'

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

/**
 * The property key under which the heartbeat fast path is stored on a connection's `timeline`. That is the only object
 * that libp2p preserves when wrapping a connection.
 */
const SHORTCUT = Symbol('shortcut')
interface WithTimeline {
  readonly timeline: object
}

export function setShortcut({ timeline }: WithTimeline, shortcut: BeatShortcut): void {
  Object.assign(timeline, { [SHORTCUT]: shortcut })
}

/**
 * Returns the object that sends and receives heartbeats directly on a connection's socket, bypassing the muxer.
 * Undefined for a relayed connection.
 */
export function shortcutOf({ timeline }: WithTimeline): BeatShortcut | undefined {
  return (timeline as { [SHORTCUT]?: BeatShortcut })[SHORTCUT]
}
