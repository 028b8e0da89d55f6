import { InvalidArgumentError } from 'commander'
import { durationAmbiguity, parseDuration } from '../../protocol/input/duration.ts'
import { storedVersion } from '../../protocol/input/names.ts'
import { LIMITS } from '../../protocol/limits.ts'

/** Parses `30s`, `1.5h` or `1h30m` into milliseconds. */
export function duration(text: string): number {
  const value = parseDuration(text)
  if (value !== undefined && Number.isNaN(new Date(Date.now() + value).getTime()))
    throw new InvalidArgumentError(
      'expected a shorter duration; this one would end after the year 275760, the latest supported date',
    )
  if (value !== undefined) return value
  throw new InvalidArgumentError(durationAmbiguity(text) ?? 'expected a length of time such as 500ms, 30s, 1h30m or 7d')
}

/** Parses the version of an image or a release. */
export function version(text: string): string {
  if (/^\w[\w.+-]{0,127}$/.test(text)) return storedVersion(text)
  throw new InvalidArgumentError('expected ASCII letters, digits and . - _ +, such as v1.2.3')
}

/** Validates --reason while parsing, so that an overlong reason fails before the command uploads an image. */
export function reason(text: string): string {
  if (text.length <= LIMITS.reason) return text
  throw new InvalidArgumentError(`expected at most ${LIMITS.reason} characters`)
}

export function positive(text: string): number {
  const value = Number(text)
  if (!/^\d+$/.test(text) || value < 1 || !Number.isSafeInteger(value))
    throw new InvalidArgumentError('expected a whole number of at least 1')
  return value
}

/** Parses a whole number that may be 0. */
export function count(text: string): number {
  if (!/^\d+$/.test(text)) throw new InvalidArgumentError('expected a whole number of at least 0')
  return text === '0' ? 0 : positive(text)
}

/** Validates an event cursor. It stays a string because it goes into a URL. */
export function cursor(text: string): string {
  if (!/^\d{1,15}$/.test(text)) throw new InvalidArgumentError('expected an event cursor (a whole number)')
  return text
}

/** Parses a number of hosts, or a percentage of the hosts in a plan. */
export function countOrShare(text: string): number | string {
  if (/^(100|[1-9]?[0-9])%$/.test(text)) return text
  return positive(text)
}

/** Parses increasing counts or percentages, such as `1%,10%,50%`. */
export function waves(text: string): (number | string)[] {
  return text.split(',').map(part => countOrShare(part.trim()))
}

/** Parses `key=value` for a repeatable flag. */
export function pair(text: string, before: Readonly<Record<string, string>> = {}): Record<string, string> {
  const at = text.indexOf('=')
  if (at < 1) throw new InvalidArgumentError('expected KEY=VALUE')
  // Reject `__proto__`, because schema validation would silently drop that key.
  if (text.startsWith('__proto__=')) throw new InvalidArgumentError('expected a key other than __proto__')
  return { ...before, [text.slice(0, at)]: text.slice(at + 1) }
}

/** Marks a parser that adds to the flag's earlier values instead of replacing them. */
export const repeatable = <P extends object>(parse: P): P => Object.assign(parse, { isRepeatable: true })

export const isRepeatable = (parse: object | undefined): boolean => parse !== undefined && 'isRepeatable' in parse

export const collect = repeatable((text: string, before: readonly string[] = []): string[] => [...before, text])

/** A parser that also lists its allowed values, for shell completion. */
export interface ChoiceParser<A extends readonly unknown[], T> {
  (text: string, ...before: A): T
  readonly choices: readonly string[]
}

export function oneOf(...choices: readonly string[]): ChoiceParser<[], string> {
  const parse = (text: string): string => {
    const choice = choices.find(each => each.toLowerCase() === text.toLowerCase())
    if (choice === undefined) throw new InvalidArgumentError(`expected ${choices.join(', ')}`)
    return choice
  }
  return Object.assign(parse, { choices })
}

const STRATEGIES = ['rolling', 'canary', 'waves', 'surge', 'at-once'] as const
export type StrategyFlag = (typeof STRATEGIES)[number]
export const strategy = oneOf(...STRATEGIES) as ChoiceParser<[], StrategyFlag>

const COORDINATIONS = ['group', 'local'] as const
export const coordination = Object.assign(
  (text: string): (typeof COORDINATIONS)[number] => oneOf(...COORDINATIONS)(text) as (typeof COORDINATIONS)[number],
  { choices: COORDINATIONS },
)

/** Like `oneOf`, for a repeatable flag. */
export function someOf(...choices: readonly string[]): ChoiceParser<[before?: readonly string[]], string[]> {
  const one = oneOf(...choices)
  return repeatable(
    Object.assign((text: string, before: readonly string[] = []) => [...before, one(text)], { choices }),
  )
}

const TIMESTAMP = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?) ?(Z|UTC|[+-]\d\d:?\d\d)?)?$/i

/**
 * Parses a point in time into Unix milliseconds. Accepts a duration (meaning that long ago), a timestamp (in local time
 * unless it has a zone), or Unix seconds.
 */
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
  // Reject impossible dates, because Date.parse would roll February 30 over into March.
  if (date === undefined || new Date(date).getUTCDate() !== Number(date.slice(8))) return Number.NaN
  return Date.parse(`${date}T${time}${zone.replace(/^(utc|z)$/i, 'Z')}`)
}

export function lineCount(text: string): number | 'all' {
  if (text === 'all') return text
  if (!/^\d{1,15}$/.test(text)) throw new InvalidArgumentError('expected a number of lines, or "all"')
  return Number(text)
}
