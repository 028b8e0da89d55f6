import { InvalidArgumentError } from 'commander'
import { parseDuration } from '../../../protocol/input/duration.ts'

const TIMESTAMP = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?) ?(Z|UTC|[+-]\d\d:?\d\d)?)?$/i

/** A duration before now, a timestamp (local time unless it has a zone) or Unix seconds, as milliseconds since 1970. */
export function sinceTime(given: string): number {
  const text = given.trim()
  const agoMs = parseDuration(text.replaceAll(/^-| ago$/g, ''))
  const at = agoMs === undefined ? timestamp(text) : Date.now() - agoMs
  if (Number.isNaN(at))
    throw new InvalidArgumentError('expected a duration such as 10m or 1h30m, or a time such as 2025-01-31T09:00:00Z')
  return Math.max(0, at)
}

function timestamp(text: string): number {
  if (/^@?\d{10}(\.\d+)?$/.test(text)) return Math.round(Number(text.replace('@', '')) * 1000)
  const [, date, time = '00:00', zone = ''] = TIMESTAMP.exec(text) ?? []
  // Date.parse takes February 30 for a day in March.
  if (date === undefined || new Date(date).getUTCDate() !== Number(date.slice(8))) return Number.NaN
  return Date.parse(`${date}T${time}${zone.replace(/^(utc|z)$/i, 'Z')}`)
}

export function lineCount(text: string): number | 'all' {
  if (text === 'all') return text
  if (!/^\d{1,15}$/.test(text)) throw new InvalidArgumentError('expected a number of lines, or "all"')
  return Number(text)
}
