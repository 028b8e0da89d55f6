// Finds schedules that are valid, but probably not what their author meant. These are only warnings, and only for
// fleetctl: stored releases and plans hold such schedules, and each can be intended.
import { span } from '../input/duration.ts'
import type { MaintenanceWindow } from '../statements/rollout.ts'
import { nextTime, type Schedule, timesBetween } from './schedule.ts'

/** The three-letter zone names that have one meaning, and follow their region's daylight saving. */
const CLEAR_ZONES = ['UTC', 'UCT', 'GMT', 'WET', 'CET', 'MET', 'EET', 'PRC', 'ROC', 'ROK']
/** A year that is no leap year. */
const COMMON_YEAR = 2001

/** Each warning begins with the name of the key that it is about. */
export const scheduleWarnings = (schedule: Schedule, now: number): string[] => [
  ...[timesWarning(schedule, now) ?? []].flat().map(text => `schedule "${schedule.schedule}" ${text}`),
  ...[zoneWarning(schedule.timezone) ?? []].flat().map(text => `timezone ${text}`),
]

export const windowWarnings = ({ cron, zone }: MaintenanceWindow, now: number): string[] =>
  scheduleWarnings({ schedule: cron, timezone: zone }, now).map(text => `the window's ${text}`)

function zoneWarning(timeZone: string): string | undefined {
  const [, sign, hours] = /^Etc\/GMT([+-])([1-9]\d?)$/i.exec(timeZone) ?? []
  if (sign !== undefined)
    return `${timeZone} is UTC${sign === '+' ? '-' : '+'}${hours}, with the opposite sign; write a place, such as Europe/Berlin`
  if (!/^[A-Z]{3}$/i.test(timeZone) || CLEAR_ZONES.includes(timeZone.toUpperCase())) return undefined
  const place = new Intl.DateTimeFormat('en', { timeZone }).resolvedOptions().timeZone
  return `${timeZone} is read as ${place}, but an abbreviation can stand for several zones; write the place that you mean, such as Europe/London`
}

function timesWarning(schedule: Schedule, now: number): string | undefined {
  const next = nextTime(schedule, now)
  if (next === undefined) return 'never comes again: all of its times are past'
  const fields = schedule.schedule.split(/\s+/)
  // Other crons end a line of six fields with the year. It may also have one star too many.
  if (fields.length !== 6 || fields[5] !== '*')
    return shortMonthsWarning(fields.length === 5 ? fields : fields.slice(1))
  const gap = span((nextTime(schedule, next) ?? next) - next)
  return (
    `has six fields, so the first is seconds, and its next two times are ${gap} apart; ` +
    `write "${fields.slice(0, 5).join(' ')}" if the first is minutes, or else "${fields.join(' ')} *"`
  )
}

/** Takes the fields from the minute on. */
function shortMonthsWarning([, , days = '', months, weekdays]: readonly string[]): string | undefined {
  if (!/^\d+([,-]\d+)*$/.test(days) || (weekdays !== '*' && weekdays !== '?')) return undefined
  const day = Math.min(...days.split(/[,-]/).map(Number))
  const firsts = { schedule: `0 0 1 ${months} *`, timezone: 'UTC' }
  const short = [...timesBetween(firsts, Date.UTC(COMMON_YEAR, 0) - 1, Date.UTC(COMMON_YEAR, 11))]
    .map(first => new Date(first))
    .filter(first => new Date(Date.UTC(COMMON_YEAR, first.getUTCMonth(), day)).getUTCDate() !== day)
    .map(first => first.toLocaleString('en', { month: 'long', timeZone: 'UTC' }))
  if (short.length === 0) return undefined
  return `skips ${short.join(', ')}${day === 29 ? ' except in leap years' : ''}, for lack of a day ${day}; write L for a month's last day`
}
