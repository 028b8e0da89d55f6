import type { Millis } from '../../protocol/index.ts'
import type { StatusTracker } from './member-status.ts'

/**
 * After an absence this long, the fleet may have forgotten members that this node still lists. It must not reintroduce
 * them.
 */
const STALE_AFTER_MS = 24 * 3_600_000

/** Tracks how long this node has been out of touch, and resets its member list after a long absence. */
export interface Absence {
  /** This node is in touch with the fleet. An intermittent node observes no members, so it needs a link for that. */
  informed(now: Millis): void
  /** The table may list members that the fleet has forgotten. */
  isStale(now: Millis): boolean
  /** A link to a member that is not intermittent came up. */
  met(now: Millis): void
  /** The process was paused for `time` ms. */
  paused(now: Millis, time: number): void
}

export function createAbsence(tracker: Pick<StatusTracker, 'relearn' | 'postpone'>, start: Millis): Absence {
  let informedAt = start
  const isStale = (now: Millis): boolean => now - informedAt >= STALE_AFTER_MS
  const relearn = (now: Millis): void => {
    informedAt = now
    tracker.relearn()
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
