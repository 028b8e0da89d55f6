import type { FleetEvent, Millis, NodeId, Statement } from '../../protocol/index.ts'
import type { AntiEntropy } from './anti-entropy.ts'
import { type EventFrame, type Have, MAX_ITEMS, type Range } from './frames.ts'
import type { HistoryLearner } from './history.ts'
import type { EventLog } from './log.ts'
import type { Pulls } from './pulls.ts'
import { createEventRateLimiter, type EventRateLimiter } from './rate-limit.ts'
import type { EventsMachineInit, EventVerdict } from './types.ts'

// The timing of requests for missing events. Gossip reorders bursts, so a missing event may only be late, and the first
// request is delayed. The delay is short because the event may really have been dropped.
const REQUEST_DELAY_MS = 50
const REQUEST_INTERVAL_MS = 1_000
/**
 * The size limit of the reply to a request for missing events, unless one event is larger. Verifying this much takes
 * about 20 ms.
 */
const ANSWER_BYTES = 128 * 1024
/**
 * Once events from this many nodes have been seen, events from non-members are dropped. The limit is needed because
 * state is kept forever for each node that fires an event, and anyone can generate new node keys.
 */
const MAX_AUTHORS = 10_000

/** Takes in events and frames from neighbours, and requests the events that are missing. */
export interface Receiver {
  classify(now: Millis, event: FleetEvent, peer: NodeId): EventVerdict
  take(now: Millis, event: Statement<FleetEvent>, peer: NodeId): void
  takeFrame(now: Millis, peer: NodeId, frame: EventFrame): void
  revoke(node: NodeId): void
  wake(now: Millis): void
  nextAt(): number
}

export function createReceiver(
  init: EventsMachineInit,
  { log, sync, pulls, history }: { log: EventLog; sync: AntiEntropy; pulls: Pulls; history: HistoryLearner },
): Receiver {
  const { self, random } = init
  const { order, buffer, revoked } = log
  const { vector } = order
  const { links } = sync
  const throttles = new Map<NodeId, EventRateLimiter>()
  let askAt = Number.POSITIVE_INFINITY

  const lacking = (entries: readonly Have[]): Range[] =>
    entries
      .filter(([node, upTo]) => !revoked.has(node) && upTo > vector.floor(node))
      .map(([node, upTo, from]) => [node, Math.max(from, vector.floor(node) + 1), upTo] as const)
  const isStranger = (node: NodeId): boolean => vector.floor(node) === 0 && !init.knows(node)
  const take = (now: Millis, event: Statement<FleetEvent>, peer: NodeId): void => {
    const { node } = event.body
    if (revoked.has(node) || order.known(event.body)) return
    if (isStranger(node) && vector.authors >= MAX_AUTHORS) return
    // This node fired the event, but has no record of it because the data directory was damaged or restored from a
    // backup. Store the event without passing it to handlers again.
    if (node === self) return order.recall(event)
    if (history.takeEvent(event, peer)) return
    order.take(now, event, peer)
    if (order.waiting() > 0) askAt = Math.min(askAt, now + REQUEST_DELAY_MS)
  }
  const takeItems = (now: Millis, peer: NodeId, frame: Extract<EventFrame, { type: 'items' }>): void => {
    const before = log.cursor()
    for (const bytes of frame.items) {
      const event = init.open(bytes)
      // Accept only requested events. All others must come through gossip, which is rate-limited.
      if (event === undefined || !pulls.took(peer, event.body.node, event.body.seq)) continue
      const { node } = event.body
      const floor = vector.floor(node)
      take(now, event, peer)
      // Expect more of this author's missing events only if this one let delivery of the author's events move forward.
      if (vector.floor(node) > floor) order.coming(now, node)
    }
    if (frame.last) sync.send(peer, pulls.answered(now, peer, frame.more))
    history.answered(now, peer)
    if (log.cursor() > before)
      sync.soon(
        now,
        [...links].filter(link => link !== peer),
      )
  }
  const takeFrame = (now: Millis, peer: NodeId, frame: EventFrame): void => {
    switch (frame.type) {
      case 'digest':
        if (history.isFresh()) return history.deferDigest(peer, frame.digests)
        return sync.answerDigest(now, peer, frame.digests)
      case 'vector':
        if (history.isFresh()) history.takeVector(now, peer, frame.entries, frame.last)
        else sync.send(peer, pulls.ask(now, peer, lacking(frame.entries)))
        return sync.sendAhead(peer, frame.buckets, frame.entries)
      case 'ahead':
        if (!history.isFresh()) sync.send(peer, pulls.ask(now, peer, lacking(frame.entries)))
        return
      case 'want': {
        const { items, more } = buffer.pick(frame.ranges, ANSWER_BYTES, MAX_ITEMS)
        return sync.send(peer, { type: 'items', items, last: true, more })
      }
      case 'items':
        return takeItems(now, peer, frame)
      default:
        return frame satisfies never
    }
  }

  const ask = (now: Millis): void => {
    const wanted = new Map<NodeId, Range[]>()
    const other = random.pick([...links])
    for (const { range, peer } of order.missing()) {
      const source = peer !== undefined && links.has(peer) ? peer : other
      if (source !== undefined) wanted.set(source, [...(wanted.get(source) ?? []), range])
    }
    for (const [peer, ranges] of wanted) sync.send(peer, pulls.ask(now, peer, ranges))
    askAt = order.waiting() === 0 ? Number.POSITIVE_INFINITY : now + REQUEST_INTERVAL_MS
  }

  return {
    classify(now, event, peer) {
      if (revoked.has(event.node) || order.known(event)) return 'known'
      // The event's author may be a new member that this node has not heard of yet. Drop the event for now, and fetch
      // it later from the peer that forwarded it.
      if (isStranger(event.node)) {
        sync.soon(now, [peer])
        return 'excess'
      }
      const throttle = throttles.get(event.node) ?? createEventRateLimiter()
      throttles.set(event.node, throttle)
      if (throttle.take(now, event.payload.byteLength)) return 'news'
      sync.soon(now, [peer])
      return 'excess'
    },
    take,
    takeFrame,
    revoke(node) {
      revoked.add(node)
      throttles.delete(node)
      order.expel(node)
    },
    wake(now) {
      if (now >= askAt) ask(now)
    },
    nextAt: () => askAt,
  }
}
