import type { Millis, NodeId } from '../../protocol/index.ts'
import { createPollFilter } from '../metered.ts'
import { BUCKETS, type EventFrame, encodeEventFrame, FULL_ENTRIES, type Have, MAX_ENTRIES } from './frames.ts'
import type { EventLog } from './log.ts'
import type { EventsEffect, EventsMachineInit } from './types.ts'
import { bucketOf } from './vector.ts'

/** Mean interval, ±50%, of anti-entropy with a random neighbour. */
const SYNC_INTERVAL_MS = 10_000
/**
 * The delay before an unscheduled sync with a neighbour. Such a sync passes on events that another sync just brought,
 * or fetches events that gossip's rate limit dropped.
 */
const EAGER_SYNC_MS = 200

/** Compares this node's version vector with those of its neighbours, by sending and answering digests. */
export interface AntiEntropy {
  readonly links: ReadonlySet<NodeId>
  linkUp(peer: NodeId): void
  linkDown(peer: NodeId): void
  send(peer: NodeId, frame: EventFrame | undefined): void
  /** Schedules an extra sync with these neighbours. */
  soon(now: Millis, peers: Iterable<NodeId>): void
  /** Schedules an extra sync with a random neighbour. */
  soonWithAny(now: Millis): void
  answerDigest(now: Millis, peer: NodeId, digests: readonly number[]): void
  /** Sends a peer the list of authors in these buckets for which this node has newer events than the peer. */
  sendAhead(peer: NodeId, buckets: readonly number[], theirs: readonly Have[]): void
  /**
   * Makes newly joined neighbours treat all events delivered so far as predating their join, even events delivered
   * after their link came up. See `floorsFor`.
   */
  markAsHistory(): void
  wake(now: Millis): void
  nextAt(): number
}

export function createAntiEntropy(
  init: EventsMachineInit,
  log: EventLog,
  emit: (effect: EventsEffect) => void,
): AntiEntropy {
  const { random } = init
  const { buffer } = log
  const { vector } = log.order
  const links = new Set<NodeId>()
  const polled = init.metered && createPollFilter(init.metered)
  /** Neighbours that have not sent a digest yet, each with the position of this node's event log when it connected. */
  const metAt = new Map<NodeId, number>()
  let syncAt = init.now + random.int(SYNC_INTERVAL_MS)
  /** When the next extra sync is due, and with which neighbours. */
  let eager: { at: number; readonly peers: Set<NodeId> } | undefined

  const send = (peer: NodeId, frame: EventFrame | undefined): void => {
    if (frame !== undefined) emit({ type: 'send', peer, frame: encodeEventFrame(frame) })
  }
  const sendDigest = (peer: NodeId): void => send(peer, { type: 'digest', digests: vector.digests() })
  const soon = (now: Millis, peers: Iterable<NodeId>): void => {
    eager ??= { at: now + EAGER_SYNC_MS, peers: new Set() }
    for (const peer of peers) eager.peers.add(peer)
  }
  const have = (node: NodeId, floor: number): Have => [node, floor, buffer.from(node, floor)]

  /**
   * Returns each author's floor (its highest delivered or skipped seq) to report to a peer. A newly joined peer treats
   * events up to the floor as old, and runs no handlers for them. So the first answer excludes events delivered since
   * the link came up, which may have been fired after the peer joined.
   */
  const floorsFor = (now: Millis, peer: NodeId): [NodeId, number][] => {
    const met = metAt.get(peer)
    metAt.delete(peer)
    const since = met === undefined ? new Map<NodeId, number>() : buffer.firstSince(met)
    if (since.size > 0) soon(now, [peer])
    return [...vector.entries()].map(([node, floor]) => [node, (since.get(node) ?? floor + 1) - 1])
  }
  const answerDigest = (now: Millis, peer: NodeId, digests: readonly number[]): void => {
    const ours = vector.digests()
    const byBucket: Have[][] = Array.from({ length: BUCKETS }, () => [])
    for (const [node, floor] of floorsFor(now, peer)) if (floor > 0) byBucket[bucketOf(node)]!.push(have(node, floor))
    let frame = { buckets: [] as number[], entries: [] as Have[] }
    for (let bucket = 0; bucket < BUCKETS; bucket++) {
      if (ours[bucket] === digests[bucket]) continue
      if (frame.entries.length >= FULL_ENTRIES) {
        send(peer, { type: 'vector', ...frame, last: false })
        frame = { buckets: [], entries: [] }
      }
      frame.buckets.push(bucket)
      frame.entries.push(...byBucket[bucket]!.slice(0, MAX_ENTRIES - FULL_ENTRIES))
    }
    send(peer, { type: 'vector', ...frame, last: true })
  }
  const sendAhead = (peer: NodeId, buckets: readonly number[], theirs: readonly Have[]): void => {
    const known = new Map(theirs.map(([node, upTo]) => [node, upTo]))
    const entries: Have[] = []
    for (const [node, floor] of vector.entries())
      if (buckets.includes(bucketOf(node)) && floor > (known.get(node) ?? 0)) entries.push(have(node, floor))
    if (entries.length > 0) send(peer, { type: 'ahead', entries: entries.slice(0, MAX_ENTRIES) })
  }

  return {
    links,
    linkUp(peer) {
      links.add(peer)
      metAt.set(peer, log.cursor())
      sendDigest(peer)
    },
    linkDown(peer) {
      links.delete(peer)
      metAt.delete(peer)
    },
    send,
    soon,
    soonWithAny: now => soon(now, random.shuffle([...links]).slice(0, 1)),
    answerDigest,
    sendAhead,
    markAsHistory() {
      for (const peer of metAt.keys()) metAt.set(peer, log.cursor())
    },
    wake(now) {
      if (now >= syncAt) {
        syncAt = now + SYNC_INTERVAL_MS / 2 + random.int(SYNC_INTERVAL_MS)
        const peer = random.pick(polled?.(now, links) ?? [...links])
        if (peer !== undefined) sendDigest(peer)
      }
      if (eager !== undefined && now >= eager.at) {
        const { peers } = eager
        eager = undefined
        for (const peer of peers) if (links.has(peer)) sendDigest(peer)
      }
    },
    nextAt: () => Math.min(syncAt, eager?.at ?? Number.POSITIVE_INFINITY),
  }
}
