import { Cron } from 'croner'
import type { Millis } from './ids.ts'

export interface Schedule {
  /** A cron expression. */
  readonly schedule: string
  /** An IANA time zone. */
  readonly timezone: string
}

/** Each run takes two writes to the ledger. */
const MIN_INTERVAL_MS = 5_000
/** How many times are compared to find the shortest interval. */
const SAMPLES = 16
const MAX_CACHED = 256

const parsed = new Map<string, Cron>()

function cronOf({ schedule, timezone }: Schedule): Cron {
  const key = `${timezone} ${schedule}`
  // A time zone makes each step some hundred times slower than a fixed offset.
  const zone = timezone === 'UTC' ? { utcOffset: 0 } : { timezone }
  const cron = parsed.get(key) ?? new Cron(schedule, { ...zone, paused: true })
  if (parsed.size >= MAX_CACHED) parsed.clear()
  parsed.set(key, cron)
  return cron
}

/**
 * The first scheduled time after `after`. A time that daylight saving skips comes when the gap ends, and a repeated one
 * only once. Undefined if there is none, or if this host does not know the zone.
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

/** What is wrong with a cron expression, if anything. */
export function scheduleProblem(schedule: string): string | undefined {
  const expected = 'expected a cron expression such as "0 3 * * *" or @daily'
  // The library takes a text with a colon for a single date.
  if (schedule.includes(':')) return expected
  let times: number[]
  try {
    times = cronOf({ schedule, timezone: 'UTC' }).nextRuns(SAMPLES, new Date(0)).map(Number)
  } catch (error) {
    return `${expected}: ${(error as Error).message.replace(/^Cron\w+: /, '').replace(/\.$/, '')}`
  }
  if (times.length === 0) return 'it names no time that exists'
  return times.some((at, index) => at - (times[index - 1] ?? Number.NEGATIVE_INFINITY) < MIN_INTERVAL_MS)
    ? `expected times that are at least ${MIN_INTERVAL_MS / 1000} s apart; with six fields, the first is the second`
    : undefined
}
