import { Cron } from 'croner'
import type { Millis } from '../identity/ids.ts'

export interface Schedule {
  /** A cron expression. */
  readonly schedule: string
  /** An IANA time zone. */
  readonly timezone: string
}

/** The shortest allowed interval between a job's runs, since each run costs two ledger writes. */
const MIN_INTERVAL_MS = 5_000
/** The number of scheduled times that are sampled to find a schedule's shortest interval. */
const SAMPLES = 16
const MAX_CACHED = 256

/**
 * `fixedTimeRule` makes the cron library adjust lists and ranges of times for daylight saving. By default it adjusts
 * only schedules with a single time of day.
 */
const CRON_OPTIONS = { paused: true, fixedTimeRule: 'no-wildcard' } as const

const parsed = new Map<string, Cron>()

function cronOf({ schedule, timezone }: Schedule): Cron {
  const key = `${timezone} ${schedule}`
  // Use a fixed offset for UTC: with a named time zone, computing the next run is about a hundred times slower.
  const zone = timezone === 'UTC' ? { utcOffset: 0 } : { timezone }
  const cron = parsed.get(key) ?? new Cron(schedule, { ...zone, ...CRON_OPTIONS })
  if (parsed.size >= MAX_CACHED) parsed.clear()
  parsed.set(key, cron)
  return cron
}

/**
 * Returns the first scheduled time after `after`, or undefined if there is none or this host does not know the zone. A
 * time that daylight saving skips fires when the gap ends, and a time that it repeats fires once. A schedule with a
 * wildcard or a step in its time of day is not adjusted, so it also fires during the repeated hour.
 */
export function nextTime(schedule: Schedule, after: number): Millis | undefined {
  try {
    const next = cronOf(schedule).nextRun(new Date(after))?.getTime()
    return next !== undefined && next > after ? (next as Millis) : undefined
  } catch {
    return undefined
  }
}

/** The scheduled times after `after` and up to `until`, oldest first. */
export function* timesBetween(schedule: Schedule, after: number, until: number): Generator<Millis> {
  for (let at = nextTime(schedule, after); at !== undefined && at <= until; at = nextTime(schedule, at)) yield at
}

export function isTimeZone(timeZone: string): boolean {
  try {
    new Intl.DateTimeFormat('en', { timeZone })
    return true
  } catch {
    return false
  }
}

/** Returns an error message for an invalid cron expression, or undefined for a valid one. */
export function scheduleProblem(schedule: string): string | undefined {
  const expected = 'expected a cron expression such as "0 3 * * *" or @daily'
  // Reject colons, because the cron library would parse the text as a single date.
  if (schedule.includes(':')) return expected
  let times: number[]
  try {
    times = cronOf({ schedule, timezone: 'UTC' }).nextRuns(SAMPLES, new Date(0)).map(Number)
  } catch (error) {
    return `${expected}: ${(error as Error).message.replace(/^Cron\w+: /, '').replace(/\.$/, '')}`
  }
  if (times.length === 0) return 'the schedule would never run: no calendar date matches it'
  return times.some((at, index) => at - (times[index - 1] ?? Number.NEGATIVE_INFINITY) < MIN_INTERVAL_MS)
    ? `expected scheduled runs that are at least ${MIN_INTERVAL_MS / 1000} s apart; in a schedule with six fields, the first field is seconds`
    : undefined
}
