import { type Millis, nextTime, type Schedule, timesBetween } from '../../protocol/index.ts'
import { isStopped } from '../ledger/apps/history.ts'
import { jobOf } from '../ledger/apps/runs.ts'
import type { AppState } from '../ledger/state/value.ts'
import { deployedAt, MAX_LATE_MS, resumedAt, scheduleText } from './next-claim.ts'

/** The maximum number of consecutive missed runs that are counted. */
const MAX_COUNT = 100

/** Consecutive scheduled times without a run. */
export interface MissedTimes {
  readonly from: Millis
  /** The last missed time and the number of missed times. Both are null if there are too many to count. */
  readonly to: Millis | null
  readonly count: number | null
}

/** Returns the scheduled times that a job has missed since its oldest run in the ledger, oldest first. */
export function missedTimes(app: AppState, name: string, schedule: Schedule, now: Millis): MissedTimes[] {
  if (isStopped(app)) return []
  const job = jobOf(app, name)
  const isSame = job?.schedule === scheduleText(schedule)
  const runs = isSame ? job.runs.filter(({ due, manual }) => !manual && due >= job.scheduledFrom) : []
  const last = runs.at(-1)
  // Manual runs may have pushed all scheduled ones out of the list.
  const lastUsed = isSame ? job.used.at(-1)?.[1] : undefined
  const starts =
    last === undefined ? [lastUsed ?? deployedAt(app, app.target?.image ?? null)] : runs.map(({ due }) => due)
  // Do not count the latest scheduled time as missed while its run can still start. It cannot start if it is over
  // MAX_LATE_MS late, or came due while the previous run was in progress.
  const pending = [...timesBetween(schedule, Math.max(now - MAX_LATE_MS, last?.end?.at ?? 0), now)].at(-1)
  const until = pending === undefined || last?.end === null ? now : pending - 1
  const resumed = resumedAt(app)
  return starts
    .sort((a, b) => a - b)
    .flatMap(
      (after, at) =>
        rangeOf(schedule, Math.max(after, resumed), at + 1 < starts.length ? starts[at + 1]! - 1 : until) ?? [],
    )
}

function rangeOf(schedule: Schedule, after: number, until: number): MissedTimes | undefined {
  const from = nextTime(schedule, after)
  if (from === undefined || from > until) return undefined
  let [to, count] = [from, 0]
  for (to of timesBetween(schedule, after, until)) if (++count > MAX_COUNT) return { from, to: null, count: null }
  return { from, to, count }
}
