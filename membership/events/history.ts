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
 * The event history that a new node learns from its first neighbour: each author's highest completed seq, and the
 * events still buffered for replay. The neighbour could hide events from this node, but is trusted because the
 * operator's invite named it.
 */
interface History {
  readonly peer: NodeId
  readonly floors: Map<NodeId, number>
  readonly events: Statement<FleetEvent>[]
  /** The neighbour's whole vector has arrived. */
  complete: boolean
  readonly until: Millis
}

/** Learns the event history for a new node, and delays event delivery until the history is known. */
export interface HistoryLearner {
  /** Whether this node has yet to learn the history. */
  isFresh(): boolean
  /** Keeps a neighbour's digest, to answer it once the history is known. */
  deferDigest(peer: NodeId, digests: readonly number[]): void
  takeVector(now: Millis, peer: NodeId, entries: readonly Have[], last: boolean): void
  /** Stores an event if it belongs to the history. Returns false otherwise. */
  takeEvent(event: Statement<FleetEvent>, peer: NodeId): boolean
  /** Calls `settle` if this peer has now sent the whole history. */
  answered(now: Millis, peer: NodeId): void
  /** Marks the history as complete. Later events count as new, so they are passed to handlers and not only stored. */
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
   * Digests to answer once this node knows the history. An answer sent before then would be empty, and peers would
   * conclude that there is no history.
   */
  const unanswered = new Map<NodeId, readonly number[]>()
  /** When a new node that meets only other new nodes stops waiting for the history. */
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
    // Neighbours that connected while this node was learning the history must also treat these events as history.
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
      // Use the history if its vector is complete. Otherwise start over with the next neighbour.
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
