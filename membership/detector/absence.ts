import type { Millis } from '../../protocol/index.ts'
import type { StatusTracker } from './member-status.ts'

/**
 * How long this node can be out of contact before its member list is stale. By then the fleet may have forgotten
 * members that this node still lists, and this node must not reintroduce them.
 */
const STALE_AFTER_MS = 24 * 3_600_000

/** Tracks how long this node has been out of touch, and resets its member list after a long absence. */
export interface Absence {
  /**
   * Records that this node is in contact with the fleet. An intermittent node monitors no members, so it counts as in
   * contact only while it has an open link.
   */
  informed(now: Millis): void
  /** Whether this node has been out of contact so long that it may still list members that the fleet has forgotten. */
  isStale(now: Millis): boolean
  /** Call when a link to a non-intermittent member comes up. Resets the member list if it is stale. */
  met(now: Millis): void
  /** The process was paused for `time` ms. */
  paused(now: Millis, time: number): void
}

export function createAbsence(tracker: Pick<StatusTracker, 'relearn' | 'postpone'>, start: Millis): Absence {
  let informedAt = start
  const isStale = (now: Millis): boolean => now - informedAt >= STALE_AFTER_MS
  const relearn = (now: Millis): void => {
    tracker.relearn(now - informedAt)
    informedAt = now
  }
  return {
    informed(now) {
      informedAt = now
    },
    isStale,
    met(now) {
      if (isStale(now)) relearn(now)
    },
    paused: (now, time) => (time >= STALE_AFTER_MS ? relearn(now) : tracker.postpone(now, time)),
  }
}
