import { type Millis, millis, type NodeId } from '../../protocol/index.ts'
import { type EventFrame, MAX_RANGES, type Range } from './frames.ts'

/** How long a neighbour has to answer before the same events may be requested from others. */
const WANT_TIMEOUT_MS = 2_000
/**
 * How long a timed-out request is remembered. During this time a late answer is still accepted, and no new request is
 * sent to that neighbour, so that a slow link does not carry the same events repeatedly.
 */
const ABANDON_AFTER_MS = 10 * 60_000
/** A full queue can drop a frame, so an unanswered request is repeated once after this long. */
const RESEND_AFTER_MS = 60_000
/**
 * How long an unanswered request for missing events can hold back the events that depend on them. It exceeds both
 * RESEND_AFTER_MS and the time that a 128 KiB answer takes at 20 kbit/s.
 */
const MAX_IN_FLIGHT_MS = 75_000

type Want = Extract<EventFrame, { type: 'want' }>
interface Pull {
  /** For each event author, the range of sequence numbers that was requested and has not arrived yet. */
  readonly active: Map<NodeId, readonly [from: number, to: number]>
  readonly queue: Map<NodeId, readonly [from: number, to: number]>
  askedAt: Millis
  until: Millis
  progress: boolean
  /** The request timed out, so other peers may be asked for the same events. */
  late: boolean
  /** The request has been repeated. */
  again: boolean
}

/**
 * Fetches missing events. Events fired by the same node are requested from one neighbour at a time. Each neighbour has
 * at most one request (a `want`) in flight, and its size is limited.
 */
export interface Pulls {
  /**
   * Queues the event ranges that have not been requested yet, and returns the request to send. Returns undefined if a
   * request to this peer is already in flight, or if there is nothing to request.
   */
  ask(now: Millis, peer: NodeId, ranges: readonly Range[]): Want | undefined
  /** Records a received event. False if it was not requested from this peer. */
  took(peer: NodeId, node: NodeId, seq: number): boolean
  /**
   * Records the end of a peer's answer. `more` means that the peer has more to send. Returns the next request for
   * events to send to that peer, if any.
   */
  answered(now: Millis, peer: NodeId, more: boolean): Want | undefined
  /** Forgets a peer. True if it had an outstanding request. */
  drop(peer: NodeId): boolean
  /** Marks overdue requests as late, so that other peers can be asked. True if any became late. */
  expire(now: Millis): boolean
  busy(peer: NodeId): boolean
  /** True if a recent request for this author's events up to `upTo` is unanswered. */
  isAsked(now: Millis, node: NodeId, upTo: number): boolean
  nextAt(): number
}

export function createPulls(): Pulls {
  const pulls = new Map<NodeId, Pull>()

  const isAsked = (node: NodeId): boolean => {
    for (const { active, queue, late } of pulls.values())
      if (!late && (active.has(node) || queue.has(node))) return true
    return false
  }
  const next = (now: Millis, peer: NodeId, pull: Pull): Want | undefined => {
    for (const [node, range] of pull.queue) {
      if (pull.active.size >= MAX_RANGES) break
      pull.queue.delete(node)
      pull.active.set(node, range)
    }
    if (pull.active.size === 0) {
      pulls.delete(peer)
      return undefined
    }
    pull.askedAt = now
    pull.until = millis(now + WANT_TIMEOUT_MS)
    pull.progress = false
    pull.late = false
    return { type: 'want', ranges: [...pull.active].map(([node, [from, to]]) => [node, from, to] as const) }
  }

  return {
    ask(now, peer, ranges) {
      const running = pulls.get(peer)
      const pull = running ?? {
        active: new Map(),
        queue: new Map(),
        askedAt: now,
        until: now,
        progress: false,
        late: false,
        again: false,
      }
      for (const [node, from, to] of ranges)
        if (from <= to && !isAsked(node) && !pull.active.has(node)) pull.queue.set(node, [from, to])
      if (running !== undefined) {
        if (!running.late || running.again || now - running.askedAt < RESEND_AFTER_MS) return undefined
        running.again = true
        return next(now, peer, running)
      }
      pulls.set(peer, pull)
      return next(now, peer, pull)
    },
    took(peer, node, seq) {
      const pull = pulls.get(peer)
      const range = pull?.active.get(node)
      if (pull === undefined || range === undefined || seq < range[0] || seq > range[1]) return false
      pull.progress = true
      if (seq === range[1]) pull.active.delete(node)
      else pull.active.set(node, [seq + 1, range[1]])
      return true
    },
    answered(now, peer, more) {
      const pull = pulls.get(peer)
      if (pull === undefined) return undefined
      pull.again = false
      // Do not ask again if the peer claims to have more but sent nothing.
      if (!more || !pull.progress) pull.active.clear()
      return next(now, peer, pull)
    },
    drop: peer => pulls.delete(peer),
    expire(now) {
      let late = false
      for (const [peer, pull] of pulls) {
        if (now < pull.until) continue
        if (pull.late) pulls.delete(peer)
        else {
          late = true
          pull.late = true
          pull.until = millis(now + ABANDON_AFTER_MS)
        }
      }
      return late
    },
    busy: peer => pulls.get(peer)?.late === false,
    isAsked: (now, node, upTo) =>
      [...pulls.values()].some(
        ({ active, askedAt }) =>
          (active.get(node)?.[0] ?? Number.POSITIVE_INFINITY) <= upTo && now - askedAt < MAX_IN_FLIGHT_MS,
      ),
    nextAt() {
      let at = Number.POSITIVE_INFINITY
      for (const { until } of pulls.values()) at = Math.min(at, until)
      return at
    },
  }
}
