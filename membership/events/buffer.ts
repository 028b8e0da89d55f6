import type { FleetEvent, NodeId, Statement } from '../../protocol/index.ts'
import type { Range } from './frames.ts'

/** An event as delivered on this node. */
export interface Delivered {
  /** Position in this node's delivery order, from 1 and without gaps. */
  readonly cursor: number
  readonly statement: Statement<FleetEvent>
  /**
   * Whether listeners are notified of the event. False for an event from before this node joined, which is only kept
   * for replay.
   */
  readonly told: boolean
}

/** A buffered event. To save memory across thousands of events, it holds only the envelope and lookup fields. */
export interface BufferedEvent {
  readonly cursor: number
  readonly node: NodeId
  readonly seq: number
  /** False for an event from before this node joined, which is kept only for replay. */
  readonly told: boolean
  /** A copy of the event's envelope. A view into the received frame would keep the whole frame in memory. */
  readonly bytes: Uint8Array
}

export const toBuffered = ({ cursor, told, statement: { body, bytes } }: Delivered): BufferedEvent => ({
  cursor,
  told,
  node: body.node,
  seq: body.seq,
  bytes: bytes.byteLength === bytes.buffer.byteLength ? bytes : new Uint8Array(bytes),
})

export interface BufferBounds {
  readonly count: number
  /** Total size of the envelopes. */
  readonly bytes: number
}

/** The default limits of the event buffer. For comparison, Serf keeps 512 events of at most 9 KiB each. */
export const BUFFER: BufferBounds = { count: 4_096, bytes: 16 * 1024 * 1024 }

/** The newest events, for replay and for neighbours that lack them. The oldest are evicted first. */
export interface EventBuffer {
  add(kept: BufferedEvent): void
  /** Up to `max` events after `cursor`, in order. */
  after(cursor: number, max: number): readonly BufferedEvent[]
  /** The cursor of the oldest buffered event; `newest() + 1` if the buffer is empty. */
  oldest(): number
  newest(): number
  /** The author's lowest buffered seq; `upTo + 1` if there is none. */
  from(node: NodeId, upTo: number): number
  /** Each author's lowest seq among the events after `cursor`. */
  firstSince(cursor: number): Map<NodeId, number>
  /**
   * Returns the buffered events in these ranges, in order, up to `bytes` and `count`. `more` is set if some did not
   * fit.
   */
  pick(ranges: readonly Range[], bytes: number, count: number): { items: Uint8Array[]; more: boolean }
}

export function createBuffer(bounds: BufferBounds): EventBuffer {
  let kept: BufferedEvent[] = []
  /**
   * Entries before this index have been evicted. They stay in the array until it is trimmed, which happens in batches.
   */
  let head = 0
  let bytes = 0
  const authors = new Map<NodeId, BufferedEvent[]>()

  const drop = (): void => {
    const { node, bytes: envelope } = kept[head]!
    head += 1
    bytes -= envelope.byteLength
    const own = authors.get(node)!
    own.shift()
    if (own.length === 0) authors.delete(node)
    if (head >= 1_024 && head * 2 >= kept.length) {
      kept = kept.slice(head)
      head = 0
    }
  }
  const oldest = (): number => kept[head]?.cursor ?? newest() + 1
  let last = 0
  const newest = (): number => last

  return {
    add(next) {
      kept.push(next)
      last = next.cursor
      bytes += next.bytes.byteLength
      const { node } = next
      const own = authors.get(node)
      if (own === undefined) authors.set(node, [next])
      else own.push(next)
      while (kept.length - head > bounds.count || bytes > bounds.bytes) drop()
    },
    after(cursor, max) {
      const start = head + Math.max(0, cursor + 1 - oldest())
      return kept.slice(start, start + max)
    },
    oldest,
    newest,
    from: (node, upTo) => authors.get(node)?.[0]?.seq ?? upTo + 1,
    firstSince(cursor) {
      const first = new Map<NodeId, number>()
      for (let at = kept.length - 1; at >= head && kept[at]!.cursor > cursor; at--)
        first.set(kept[at]!.node, kept[at]!.seq)
      return first
    },
    pick(ranges, most, count) {
      const found: BufferedEvent[] = []
      for (const [node, from, to] of ranges) {
        const own = authors.get(node) ?? []
        for (let at = firstAtLeast(own, from); at < own.length && own[at]!.seq <= to; at++) found.push(own[at]!)
      }
      found.sort((a, b) => a.cursor - b.cursor)
      const items: Uint8Array[] = []
      let size = 0
      for (const { bytes: envelope } of found) {
        if (items.length >= count || (size > 0 && size + envelope.byteLength > most)) break
        size += envelope.byteLength
        items.push(envelope)
      }
      return { items, more: items.length < found.length }
    },
  }
}

/**
 * Finds the index of the first event at or after `seq` by binary search. An author's events are buffered in seq order.
 */
function firstAtLeast(own: readonly BufferedEvent[], seq: number): number {
  let [low, high] = [0, own.length]
  while (low < high) {
    const middle = (low + high) >> 1
    if (own[middle]!.seq < seq) low = middle + 1
    else high = middle
  }
  return low
}
