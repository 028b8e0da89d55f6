import type { Frame } from '../../../membership/index.ts'
import type { NodeId } from '../../../protocol/index.ts'
import { nextTurn } from '../../base/turns.ts'

/** Frames up to this size, which include all probes, are handled immediately instead of being queued. */
const SMALL_BYTES = 4 * 1024
/** How many statements are verified before yielding to the event loop. */
const PIECE_ITEMS = 4
/**
 * The maximum number of bytes queued per peer, which is twice what a correct peer sends in response to one request.
 * Frames over the limit are dropped, and requested again later.
 */
const MAX_QUEUED_BYTES = 4 * 1024 * 1024

/** Queues large anti-entropy frames and processes them in pieces, so that they do not block the event loop. */
export interface FrameQueue {
  frame(peer: NodeId, bytes: Uint8Array): void
  /** Discards a peer's queued frames when its link goes down. */
  drop(peer: NodeId): void
}

export interface FrameQueueInit {
  /** Undefined for an invalid frame. */
  decode(peer: NodeId, bytes: Uint8Array): Frame | undefined
  deliver(peer: NodeId, frame: Frame): void
  onError(error: unknown): void
}

interface Queue {
  readonly frames: Uint8Array[]
  bytes: number
}

export function createFrameQueue({ decode, deliver, onError }: FrameQueueInit): FrameQueue {
  const queues = new Map<NodeId, Queue>()

  async function drain(peer: NodeId, queue: Queue): Promise<void> {
    const isDroppedByNextTurn = (): Promise<boolean> => nextTurn().then(() => queues.get(peer) !== queue)
    try {
      for (let bytes = queue.frames.shift(); bytes !== undefined; bytes = queue.frames.shift()) {
        if (await isDroppedByNextTurn()) return
        const frame = decode(peer, bytes)
        if (frame === undefined) return
        for (const piece of piecesOf(frame)) {
          if (await isDroppedByNextTurn()) return
          deliver(peer, piece)
        }
        queue.bytes -= sizeOf(bytes)
      }
    } finally {
      if (queues.get(peer) === queue) queues.delete(peer)
    }
  }

  return {
    frame(peer, bytes) {
      const queue = queues.get(peer)
      if (bytes.byteLength <= SMALL_BYTES) {
        const frame = decode(peer, bytes)
        if (frame === undefined) return
        // Let a small frame skip the queue, unless it is the last frame of a sync response. Delivering that one ahead
        // of the queued frames would mark the sync complete too early.
        if (queue === undefined || frame.type !== 'items' || !frame.last) return deliver(peer, frame)
      }
      if (queue === undefined) {
        const started = { frames: [bytes], bytes: sizeOf(bytes) }
        queues.set(peer, started)
        drain(peer, started).catch(onError)
      } else if (queue.bytes + sizeOf(bytes) <= MAX_QUEUED_BYTES) {
        queue.frames.push(bytes)
        queue.bytes += sizeOf(bytes)
      }
    },
    drop: peer => void queues.delete(peer),
  }
}

/** The size that a frame counts for in the queue limit: at least SMALL_BYTES, to also bound the number of frames. */
const sizeOf = ({ byteLength }: Uint8Array): number => Math.max(SMALL_BYTES, byteLength)

/**
 * Splits a frame into small pieces. A member record stays in the same piece as the statements that follow it, because
 * the member's status is derived from all of them together.
 */
function* piecesOf(frame: Frame): Generator<Frame> {
  if (frame.type !== 'items') return yield frame
  let start = 0
  for (const [at, [kind]] of frame.items.entries()) {
    if (kind !== 'record' || at < start + PIECE_ITEMS) continue
    yield { type: 'items', items: frame.items.slice(start, at), last: false, continues: true }
    start = at
  }
  yield { ...frame, items: frame.items.slice(start) }
}
