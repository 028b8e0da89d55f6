import { type FleetEvent, type Millis, millis, type NodeId, type Statement } from '../../protocol/index.ts'
import type { AntiEntropy } from './anti-entropy.ts'
import type { Have } from './frames.ts'
import { compareEvents, GAP_TIMEOUT_MS } from './gaps.ts'
import type { EventLog } from './log.ts'
import type { Pulls } from './pulls.ts'
import type { EventsEffect, EventsMachineInit } from './types.ts'

/** How long a new node waits for a neighbour that knows the event history. */
const HISTORY_WAIT_MS = 30_000

/**
 * The past events that a new node learns from its first neighbour: the highest delivered or skipped sequence number of
 * each node that fired events, and the events still buffered for replay. The neighbour could hide events from this
 * node, but is trusted because the operator's invite named it.
 */
interface History {
  readonly peer: NodeId
  readonly floors: Map<NodeId, number>
  readonly events: Statement<FleetEvent>[]
  /** Whether the neighbour has sent its whole version vector, so that `floors` covers every author. */
  complete: boolean
  readonly until: Millis
}

/** Learns the event history for a new node, and delays event delivery until the history is known. */
export interface HistoryLearner {
  /** Whether this node has yet to learn which events were sent before it joined. */
  isFresh(): boolean
  /**
   * Keeps a neighbour's anti-entropy digest, to answer it once this node has learned which events preceded its join.
   */
  deferDigest(peer: NodeId, digests: readonly number[]): void
  takeVector(now: Millis, peer: NodeId, entries: readonly Have[], last: boolean): void
  /** Stores an event if it is one of the past events that this new node is catching up on. Returns false otherwise. */
  takeEvent(event: Statement<FleetEvent>, peer: NodeId): boolean
  /**
   * Handles the end of a peer's reply. Calls `settle` if the peer has now sent all the events from before this node
   * joined.
   */
  answered(now: Millis, peer: NodeId): void
  /**
   * Stops learning the events from before this node joined. Later events count as new, so they are passed to handlers
   * and not only stored.
   */
  settle(now: Millis): void
  linkUp(now: Millis): void
  linkDown(now: Millis, peer: NodeId): void
  wake(now: Millis): void
  nextAt(): number
}

export function createHistoryLearner(
  init: EventsMachineInit,
  { log, sync, pulls }: { log: EventLog; sync: AntiEntropy; pulls: Pulls },
  emit: (effect: EventsEffect) => void,
): HistoryLearner {
  const { order, revoked } = log
  const { links } = sync
  let { fresh } = init.state
  let history: History | undefined
  /**
   * Neighbours' anti-entropy digests, which this new node answers only once it has learned the fleet's past events. An
   * earlier answer would be empty, and the neighbours would conclude that there are no past events.
   */
  const unanswered = new Map<NodeId, readonly number[]>()
  /** When this newly joined node stops waiting to learn of past events, if all the peers that it meets are new too. */
  let aloneUntil = Number.POSITIVE_INFINITY
  if (fresh) order.hold()

  const takeVector = (now: Millis, peer: NodeId, entries: readonly Have[], last: boolean): void => {
    history ??= beginHistory(now, peer)
    if (history.peer !== peer || history.complete) return
    // Include this node's own events, so that it does not reuse sequence numbers after losing its data directory.
    const others = entries.filter(([node]) => !revoked.has(node))
    learn(history, others, last)
    sync.send(
      peer,
      pulls.ask(
        now,
        peer,
        others.map(([node, upTo, from]) => [node, from, upTo] as const),
      ),
    )
    if (history.complete && !pulls.busy(peer)) settle(now)
  }
  const settle = (now: Millis): void => {
    const known = history
    history = undefined
    fresh = false
    for (const event of known === undefined ? [] : inOrder(known)) order.recall(event)
    // These events predate this node's join. Report them as old even to neighbours that connected in the meantime, so
    // that a newly joined neighbour does not run handlers for them.
    sync.markAsHistory()
    const floors = [...(known?.floors ?? [])]
    emit({ type: 'settled', floors })
    for (const [node, floor] of floors) order.skip(node, floor)
    order.release(now)
    sync.soon(now, links)
    for (const [peer, digests] of unanswered) if (links.has(peer)) sync.answerDigest(now, peer, digests)
    unanswered.clear()
  }

  return {
    isFresh: () => fresh,
    deferDigest: (peer, digests) => void unanswered.set(peer, digests),
    takeVector,
    takeEvent(event, peer) {
      if (history?.peer !== peer || event.body.seq > (history.floors.get(event.body.node) ?? 0)) return false
      history.events.push(event)
      return true
    },
    answered(now, peer) {
      if (history?.peer === peer && history.complete && !pulls.busy(peer)) settle(now)
    },
    settle,
    linkUp(now) {
      if (fresh) aloneUntil = Math.min(aloneUntil, now + HISTORY_WAIT_MS)
    },
    linkDown(now, peer) {
      unanswered.delete(peer)
      if (links.size === 0) aloneUntil = Number.POSITIVE_INFINITY
      if (history?.peer !== peer) return
      // This peer was sending the past events. If its whole version vector has arrived, go ahead with what was
      // received. Otherwise start over with the next neighbour.
      if (history.complete) settle(now)
      else history = undefined
    },
    wake(now) {
      if (history !== undefined && (now >= history.until || (history.complete && !pulls.busy(history.peer))))
        settle(now)
      if (fresh && history === undefined && now >= aloneUntil) settle(now)
    },
    nextAt: () => history?.until ?? (fresh ? aloneUntil : Number.POSITIVE_INFINITY),
  }
}

const beginHistory = (now: Millis, peer: NodeId): History => ({
  peer,
  floors: new Map(),
  events: [],
  complete: false,
  until: millis(now + GAP_TIMEOUT_MS),
})

function learn(history: History, entries: readonly Have[], last: boolean): void {
  for (const [node, upTo] of entries) history.floors.set(node, Math.max(upTo, history.floors.get(node) ?? 0))
  history.complete ||= last
}

/** The history's events in causal order, with each author's in seq order. */
function inOrder(history: History): Statement<FleetEvent>[] {
  const newest = new Map<NodeId, number>()
  return history.events
    .sort((a, b) => compareEvents(a.body, b.body))
    .filter(({ body: { node, seq } }) => {
      if (seq <= (newest.get(node) ?? 0) || seq > (history.floors.get(node) ?? 0)) return false
      newest.set(node, seq)
      return true
    })
}
