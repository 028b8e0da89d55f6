import { backoffMs, type Millis, type SnapshotStatus } from '../../protocol/index.ts'

const RETRY_MS = { first: 10_000, last: 15 * 60_000 }
const GRACE_MS = { least: 30_000, most: 3_600_000 }

/** One snapshot, and where else it is. */
export interface SnapshotSpread {
  readonly at: Millis
  readonly copies: number
  readonly isOffsite: boolean
}

export interface Schedule {
  readonly everyMs: number
  /** Oldest first. */
  readonly snapshots: readonly SnapshotSpread[]
  /** The attempts that have failed since the newest snapshot. */
  readonly failures: { readonly count: number; readonly at: Millis } | undefined
  /** Since when the app has had data on this host and no snapshot of it, as far as this daemon has seen. */
  readonly since: Millis
  /** The last time at which the app was stopped, if that keeps it from taking snapshots. */
  readonly pausedAt?: Millis | undefined
  /** How long the last snapshot took. */
  readonly tookMs: number
  readonly wantedCopies: number
  readonly hasOffsite: boolean
}

/** A time that is ahead of the clock must not put off the next snapshot, so it counts as long ago. */
const ageOf = (at: Millis, now: Millis): number => (at > now ? Number.POSITIVE_INFINITY : now - at)

/** Returns the time until the next snapshot, or 0 if that is due. */
export function untilSnapshotMs({ everyMs, snapshots, failures }: Schedule, now: Millis): number {
  const newest = snapshots.at(-1)
  const scheduled = newest === undefined ? 0 : everyMs - ageOf(newest.at, now)
  const retry = failures && Math.min(everyMs, backoffMs(RETRY_MS, failures.count - 1)) - ageOf(failures.at, now)
  return Math.max(0, scheduled, retry ?? 0)
}

export function snapshotStatusOf(schedule: Schedule, now: Millis): SnapshotStatus {
  const { snapshots } = schedule
  const problem = problemOf(schedule, now)
  return {
    at: snapshots.at(-1)?.at ?? null,
    copies: snapshots.at(-1)?.copies ?? 0,
    safeAt: snapshots.findLast(({ copies, isOffsite }) => copies > 0 || isOffsite)?.at ?? null,
    ...(problem && { problem }),
  }
}

function problemOf(schedule: Schedule, now: Millis): SnapshotStatus['problem'] {
  const { everyMs, snapshots, failures, since, pausedAt, tookMs, wantedCopies, hasOffsite } = schedule
  const graceMs = Math.max(GRACE_MS.least, Math.min(everyMs / 2, GRACE_MS.most), 2 * tookMs)
  const newest = snapshots.at(-1)
  const dueAt = newest === undefined ? since : newest.at + everyMs
  const lateMs = now - Math.max(dueAt, pausedAt ?? dueAt)
  if (lateMs > (failures === undefined ? graceMs : 0)) return 'overdue'
  /** Whether the oldest snapshot that should have replaced the last good one has had its time to spread. */
  const isBehind = (isGood: (snapshot: SnapshotSpread) => boolean): boolean => {
    const next = snapshots[snapshots.findLastIndex(isGood) + 1]
    return next !== undefined && now - next.at > graceMs
  }
  if (isBehind(({ copies }) => copies >= wantedCopies)) return 'too-few-copies'
  return hasOffsite && isBehind(({ isOffsite }) => isOffsite) ? 'offsite-behind' : undefined
}
