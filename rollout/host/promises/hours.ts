import * as z from 'zod'
import { fields } from '../../../protocol/index.ts'

const HOUR = 3_600_000
/** Whole hours that count besides the one that has begun. */
const WINDOW = 24

/** For how long something held and did not, in milliseconds, by hour since 1970. Hours of which nothing is known are not there. */
export const hoursSchema = z
  .array(z.object({ hour: fields.counter, kept: fields.counter, broken: fields.counter }))
  .max(WINDOW + 1)
  .readonly()
export type Hours = z.infer<typeof hoursSchema>

/** Adds the time from `from` to `to`; what has left the window goes. Hours that are ahead of `to` were written by a clock that was wrong. */
export function counted(hours: Hours, from: number, to: number, kept: boolean): Hours {
  const last = Math.floor(to / HOUR)
  let next = hours.filter(({ hour }) => hour <= last && hour >= last - WINDOW)
  for (let at = Math.max(from, (last - WINDOW) * HOUR); at < to; ) {
    const hour = Math.floor(at / HOUR)
    const end = Math.min(to, (hour + 1) * HOUR)
    const before = next.find(each => each.hour === hour) ?? { hour, kept: 0, broken: 0 }
    const after = kept ? { ...before, kept: before.kept + end - at } : { ...before, broken: before.broken + end - at }
    next = [...next.filter(each => each.hour !== hour), after]
    at = end
  }
  return next
}

/**
 * Thousandths of the known time of the last 24 hours in which it held, to the hour; undefined where nothing is known. Rounded down: 1000 is said
 * of what always held, and of nothing else.
 */
export function keptShare(hours: Hours): number | undefined {
  const kept = hours.reduce((sum, hour) => sum + hour.kept, 0)
  const all = hours.reduce((sum, hour) => sum + hour.broken, kept)
  return all === 0 ? undefined : Math.floor((kept / all) * 1000)
}
