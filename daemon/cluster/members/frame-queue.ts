import { decodeFrame, encodeFrame, type Frame } from '../../../membership/index.ts'
import type { NodeId } from '../../../protocol/index.ts'
import { nextTurn } from '../../base/turns.ts'

/** Smaller frames, which include all probes, are cheap enough to handle as they arrive. */
const SMALL_BYTES = 4 * 1024
/** The fewest statements in a piece of a frame. Anti-entropy would gossip those of a piece with 16 or fewer. */
const PIECE_ITEMS = 18
/** Twice what an honest peer sends in answer to one request. What is dropped is requested again. */
const MAX_QUEUED_BYTES = 4 * 1024 * 1024
const ITEMS_PREFIX = Buffer.from(encodeFrame({ type: 'items', items: [], last: false }).subarray(0, 7))

type Items = Extract<Frame, { type: 'items' }>

/** Spreads the large frames of anti-entropy over turns of the event loop. */
export interface FrameQueue {
  frame(peer: NodeId, bytes: Uint8Array): void
  /** Forgets what is queued of a link that is down. */
  drop(peer: NodeId): void
}

export interface FrameQueueInit {
  deliver(peer: NodeId, bytes: Uint8Array): void
  isFirstSync(): boolean
  fleetSize(): number
  onError(error: unknown): void
}

interface Queue {
  readonly frames: Uint8Array[]
  bytes: number
}

export function createFrameQueue({ deliver, isFirstSync, fleetSize, onError }: FrameQueueInit): FrameQueue {
  const queues = new Map<NodeId, Queue>()
  let lastSize = Number.POSITIVE_INFINITY

  /** Frames are split only while they bring new members. Otherwise a piece may have little news, and be gossiped. */
  function isCatchingUp(): boolean {
    const grown = fleetSize() - lastSize
    lastSize = fleetSize()
    return isFirstSync() || grown >= PIECE_ITEMS
  }

  async function drain(peer: NodeId, queue: Queue): Promise<void> {
    try {
      for (let frame = queue.frames.shift(); frame !== undefined; frame = queue.frames.shift()) {
        for (const piece of isCatchingUp() ? piecesOf(frame) : [frame]) {
          await nextTurn()
          if (queues.get(peer) !== queue) return
          deliver(peer, piece)
        }
        queue.bytes -= sizeOf(frame)
      }
    } finally {
      if (queues.get(peer) === queue) queues.delete(peer)
    }
  }

  return {
    frame(peer, bytes) {
      const queue = queues.get(peer)
      // The end of an answer must not overtake its start, or the sync would count as complete.
      if (bytes.byteLength <= SMALL_BYTES && !(queue && itemsIn(bytes)?.last)) deliver(peer, bytes)
      else if (queue === undefined) {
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

/** Small frames count as large ones, which bounds their number. */
const sizeOf = ({ byteLength }: Uint8Array): number => Math.max(SMALL_BYTES, byteLength)

/** Undefined for any other frame, and for an invalid one, which its receiver has to report. */
function itemsIn(bytes: Uint8Array): Items | undefined {
  if (!ITEMS_PREFIX.equals(bytes.subarray(0, ITEMS_PREFIX.length))) return undefined
  try {
    return decodeFrame(bytes) as Items
  } catch {
    return undefined
  }
}

/** Cuts only before a record, since a member's status is derived from all the statements that come with it. */
function piecesOf(bytes: Uint8Array): Uint8Array[] {
  const { items = [], last = false } = itemsIn(bytes) ?? {}
  const size = items.length / Math.floor(items.length / (PIECE_ITEMS + 1))
  const starts = [0]
  for (let at = PIECE_ITEMS; at <= items.length - PIECE_ITEMS; at++)
    if (items[at]![0] === 'record' && at >= Math.max(starts.length * size, starts.at(-1)! + PIECE_ITEMS))
      starts.push(at)
  if (starts.length === 1) return [bytes]
  return starts.map((start, at) =>
    encodeFrame({ type: 'items', items: items.slice(start, starts[at + 1]), last: last && at === starts.length - 1 }),
  )
}
