import * as z from 'zod'
import { fields } from '../../../protocol/index.ts'

const HOUR_MS = 3_600_000
/** The length of the uptime window in full hours, not counting the current hour. */
const WINDOW_HOURS = 24

/**
 * How many milliseconds a host promise was met and not met in each hour. `hour` counts from the Unix epoch. Hours
 * without data are omitted.
 */
export const hoursSchema = z
  .array(z.object({ hour: fields.counter, kept: fields.counter, broken: fields.counter }))
  .max(WINDOW_HOURS + 1)
  .readonly()
export type Hours = z.infer<typeof hoursSchema>

/** Records the interval `from`..`to`. Drops hours outside the window, including future ones from a wrong clock. */
export function counted(hours: Hours, from: number, to: number, kept: boolean): Hours {
  const last = Math.floor(to / HOUR_MS)
  let next = hours.filter(({ hour }) => hour <= last && hour >= last - WINDOW_HOURS)
  for (let at = Math.max(from, (last - WINDOW_HOURS) * HOUR_MS); at < to;) {
    const hour = Math.floor(at / HOUR_MS)
    const end = Math.min(to, (hour + 1) * HOUR_MS)
    const before = next.find(each => each.hour === hour) ?? { hour, kept: 0, broken: 0 }
    const after = kept ? { ...before, kept: before.kept + end - at } : { ...before, broken: before.broken + end - at }
    next = [...next.filter(each => each.hour !== hour), after]
    at = end
  }
  return next
}

/**
 * Returns the promise's uptime over the last 24 hours, in thousandths of the observed time; undefined without data. The
 * result is rounded down, so 1000 means that the promise was never broken.
 */
export function keptShare(hours: Hours): number | undefined {
  const kept = hours.reduce((sum, hour) => sum + hour.kept, 0)
  const all = hours.reduce((sum, hour) => sum + hour.broken, kept)
  return all === 0 ? undefined : Math.floor((kept / all) * 1000)
}
