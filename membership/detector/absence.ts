import type { Millis } from '../../protocol/index.ts'
import type { Roster } from './roster.ts'

/** After so long an absence others may have forgotten members that this node still lists, and must not be told of them anew. Milliseconds. */
const AWAY_LONG = 24 * 3_600_000

/** How long this node has been out of touch, and what becomes of its roster when that ends. */
export interface Absence {
  /** It could have learned just now who is gone: an intermittent node observes nobody, and has to be told. */
  informed(now: Millis): void
  /** Its table may list members that the fleet has forgotten. */
  isStale(now: Millis): boolean
  /** It has a link to a member that is always there. */
  met(now: Millis): void
  /** The process has not run for so many milliseconds. */
  stoodStill(now: Millis, time: number): void
}

export function createAbsence(roster: Pick<Roster, 'relearn' | 'postpone'>, start: Millis): Absence {
  let informedAt = start
  const isStale = (now: Millis): boolean => now - informedAt >= AWAY_LONG
  const relearn = (now: Millis): void => {
    informedAt = now
    roster.relearn()
  }
  return {
    informed(now) {
      informedAt = now
    },
    isStale,
    met(now) {
      if (isStale(now)) relearn(now)
    },
    stoodStill: (now, time) => (time >= AWAY_LONG ? relearn(now) : roster.postpone(now, time)),
  }
}
