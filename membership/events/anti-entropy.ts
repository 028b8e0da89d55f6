import type { Millis, NodeId } from '../../protocol/index.ts'
import { BUCKETS, type EventFrame, encodeEventFrame, FULL_ENTRIES, type Have, MAX_ENTRIES } from './frames.ts'
import type { EventLog } from './log.ts'
import type { EventsEffect, EventsMachineInit } from './types.ts'
import { bucketOf } from './vector.ts'

/** Mean interval, ±50%, of anti-entropy with a random neighbour. */
const SYNC_INTERVAL_MS = 10_000
/**
 * The delay before an extra sync, which forwards newly synced events or fetches those that gossip's rate limit dropped.
 */
const EAGER_SYNC_MS = 200

/** Compares this node's version vector with those of its neighbours, by sending and answering digests. */
export interface AntiEntropy {
  readonly links: ReadonlySet<NodeId>
  linkUp(peer: NodeId): void
  linkDown(peer: NodeId): void
  send(peer: NodeId, frame: EventFrame | undefined): void
  /** Schedules an extra digest for these neighbours. */
  soon(now: Millis, peers: Iterable<NodeId>): void
  /** Schedules an extra digest for a random neighbour. */
  soonWithAny(now: Millis): void
  answerDigest(now: Millis, peer: NodeId, digests: readonly number[]): void
  /** Sends a peer the list of authors in these buckets for which this node has newer events than the peer. */
  sendAhead(peer: NodeId, buckets: readonly number[], theirs: readonly Have[]): void
  /** Makes `floorsFor` report every event delivered so far as history, even to neighbours that are already linked. */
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
  /** Neighbours that have not sent a digest yet, with the cursor at which their link came up. */
  const metAt = new Map<NodeId, number>()
  let syncAt = init.now + random.int(SYNC_INTERVAL_MS)
  /** Neighbours that are due an extra digest. */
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
   * Returns each author's floor (its highest delivered or skipped seq) to report to a peer. The first answer to a peer
   * excludes events delivered since the link came up, as they may have been fired after the peer joined. If they were
   * included, a newly joined peer would treat them as history and never announce them.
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
        const peer = random.pick([...links])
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
