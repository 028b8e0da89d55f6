import type { Uint8ArrayList } from 'uint8arraylist'

/** The heartbeat: a yamux ping with a reserved id that gets no reply. Heartbeats are most of an idle fleet's traffic. */
export const BEAT: Uint8Array = Uint8Array.of(0, 2, 0, 1, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff)

/** The encryption layer preserves write boundaries, so a heartbeat always arrives as its own piece. */
export function isBeat(piece: Uint8Array | Uint8ArrayList): boolean {
  if (piece.byteLength !== BEAT.byteLength) return false
  const bytes = piece instanceof Uint8Array ? piece : piece.subarray()
  for (let index = 0; index < BEAT.byteLength; index++) if (bytes[index] !== BEAT[index]) return false
  return true
}

/** Sends and receives heartbeats at the socket of a quiet connection, with no queue or promise on the way. */
export interface BeatShortcut {
  /** False if the connection is busy writing, so that the heartbeat has to go through the muxer. */
  send(): boolean
  /** From now on, a heartbeat that arrives alone goes to `listener` and not to the muxer. */
  listen(listener: () => void): void
}

/** libp2p copies and wraps a connection as it upgrades it. Only the timeline is shared by all. */
const SHORTCUT = Symbol('shortcut')
interface WithTimeline {
  readonly timeline: object
}

export function setShortcut({ timeline }: WithTimeline, shortcut: BeatShortcut): void {
  Object.assign(timeline, { [SHORTCUT]: shortcut })
}

/** A relayed connection has none. */
export function shortcutOf({ timeline }: WithTimeline): BeatShortcut | undefined {
  return (timeline as { [SHORTCUT]?: BeatShortcut })[SHORTCUT]
}
