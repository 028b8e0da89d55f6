import { LIMITS, type Millis, type Snapshot, type settings } from '../../protocol/index.ts'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
/** 1970 began on a Thursday. */
const DAYS_FROM_MONDAY = 3
/** A snapshot that somebody took for a purpose must not give way to the next scheduled one. */
const UNSCHEDULED = { forMs: 7 * DAY_MS, most: 64 }
/** How many of those before a rollout stay however old they are, for `rollback --with-data`. */
const BEFORE_ROLLOUTS = 5

/** Numbers the period that a time is in, in UTC. */
const PERIODS: Record<Exclude<keyof settings.Keep, 'last'>, (at: number) => number> = {
  hourly: at => Math.floor(at / HOUR_MS),
  daily: at => Math.floor(at / DAY_MS),
  weekly: at => Math.floor((at / DAY_MS + DAYS_FROM_MONDAY) / 7),
  monthly: at => new Date(at).getUTCFullYear() * 12 + new Date(at).getUTCMonth(),
  yearly: at => new Date(at).getUTCFullYear(),
}

/**
 * Returns the snapshots to keep, oldest first. As in restic, `daily: 7` keeps the newest of each of the last seven days
 * that have one, so nothing ages out while none is taken. Without `keep`, as many as fit stay.
 */
export function snapshotsToKeep(
  snapshots: readonly Snapshot[],
  keep: settings.Keep | undefined,
  now: Millis,
): Snapshot[] {
  if (keep === undefined) return snapshots.slice(-LIMITS.snapshots)
  const newestFirst = snapshots.toReversed()
  const newestOfEach = (periodOf: (at: number) => number): Snapshot[] =>
    newestFirst.filter(({ at }, index) => index === 0 || periodOf(at) !== periodOf(newestFirst[index - 1]!.at))
  const kept = new Set([
    ...newestFirst.slice(0, keep.last),
    ...Object.entries(PERIODS).flatMap(([name, of]) => newestOfEach(of).slice(0, keep[name as keyof typeof PERIODS])),
    ...newestFirst
      .filter(({ reason, at }) => reason !== 'schedule' && now - at < UNSCHEDULED.forMs)
      .slice(0, UNSCHEDULED.most),
    ...newestFirst.filter(({ before }) => before !== undefined).slice(0, BEFORE_ROLLOUTS),
  ])
  return snapshots.filter(snapshot => kept.has(snapshot))
}
