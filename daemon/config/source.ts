import * as z from 'zod'
import { characterHint, FleetError, nearest, settings } from '../../protocol/index.ts'
import { configSchema } from './schema.ts'

const { coerce, variantOf } = settings

/** Finding a problem's line and similar keys is slow. */
const MAX_PROBLEMS = 100

type Path = readonly PropertyKey[]

/** Settings from one place: a file, the environment or the command line. */
export interface ConfigSource {
  readonly values: Readonly<Record<string, unknown>>
  /**
   * Returns where a setting was given, for error messages: `fleetd.yaml:3`, `FLEETD_NAME` or `--name`. Pass `key` to
   * locate an unknown key under `path`.
   */
  where(path: Path, key?: string): string
  /** True if the result of `where` already includes the setting's name. */
  readonly named: boolean
}

/**
 * Converts each source's values to the types of the settings. Throws `bad-input` with one line for each invalid
 * setting, giving its location and the expected and actual values.
 */
export function checked(given: readonly ConfigSource[]): ConfigSource[] {
  const sources = given.map(each => ({ ...each, values: coerce(configSchema, each.values) as ConfigSource['values'] }))
  const problems = sources.flatMap(source =>
    (configSchema.safeParse(source.values).error?.issues ?? [])
      .slice(0, MAX_PROBLEMS)
      .flatMap(issue => explain(source, issue))
      .sort((a, b) => lineIn(a) - lineIn(b)),
  )
  if (problems.length > 0) throw new FleetError('bad-input', problems.join('\n'))
  return sources
}

const lineIn = (problem: string): number => Number(/:(\d+): /.exec(problem)?.[1] ?? 0)

function unknownSetting(source: ConfigSource, path: Path, key: string): string {
  const known = keysAt(configSchema, path, source.values)
  const near = nearest(key, known)
  const inside = path.length === 0 ? '' : ` in ${dotted(path)}`
  const hint = near !== undefined ? `did you mean ${near}?` : `expected one of ${known.join(', ')}`
  return `${source.where(path, key)}: unknown setting ${JSON.stringify(key)}${inside}${characterHint(key) || `; ${hint}`}`
}

function explain(source: ConfigSource, issue: z.core.$ZodIssue): string | string[] {
  if (issue.code === 'unrecognized_keys')
    return issue.keys.slice(0, MAX_PROBLEMS).map(key => unknownSetting(source, issue.path, key))
  const name = source.named && issue.path.length <= 2 ? '' : `${dotted(issue.path)}: `
  return `${source.where(issue.path)}: ${name}${expectation(issue)}${found(source.values, issue)}`
}

function expectation(issue: z.core.$ZodIssue): string {
  switch (issue.code) {
    case 'invalid_type':
      return `expected ${KINDS[issue.expected] ?? issue.expected}`
    case 'invalid_value':
      return `expected ${issue.values.length === 1 ? '' : 'one of '}${issue.values.map(String).join(', ')}`
    case 'too_small':
      return `expected at least ${issue.minimum}${UNITS[issue.origin] ?? ''}`
    case 'too_big':
      return `expected at most ${issue.maximum}${UNITS[issue.origin] ?? ''}`
    case 'invalid_key':
      return issue.issues[0]?.message ?? issue.message
    case 'invalid_format':
      return issue.format === 'url' ? 'expected an http or https URL' : issue.message
    default:
      return issue.message
  }
}

const KINDS: Readonly<Record<string, string>> = {
  string: 'text',
  boolean: 'true or false',
  array: 'a list',
  object: 'settings as "key: value"',
  record: 'settings as "key: value"',
  number: 'a number',
  int: 'a whole number',
}
const UNITS: Readonly<Record<string, string>> = {
  string: ' characters',
  array: ' entries',
}

/** Describes the value at `path`. Invite tokens and environment values are secrets, and are not quoted. */
function found(values: unknown, { code, path }: z.core.$ZodIssue): string {
  if (code === 'invalid_key') return `, found ${JSON.stringify(path.at(-1))}${characterHint(path.at(-1))}`
  let value = values
  for (const step of path) {
    if (typeof value !== 'object' || value === null) break
    value = (value as Record<PropertyKey, unknown>)[step]
  }
  if (value === undefined) return ', found nothing'
  if (value === null) return ', found an empty value'
  if (Array.isArray(value)) return `, found a list of ${value.length}`
  if (typeof value === 'object') return ''
  if (path[0] === 'join' || path.includes('env'))
    return `, found ${typeof value === 'string' ? 'other text' : `a ${typeof value}`}`
  return `, found ${JSON.stringify(value).slice(0, 80)}${characterHint(value)}`
}

const dotted = (path: Path): string => path.map(String).join('.')

/** The valid keys at `path`. For a union, those of the variant that `values` selects. */
function keysAt(schema: z.core.$ZodType, path: Path, values: unknown): string[] {
  let at = variantOf(schema, values)
  let value = values
  for (const step of path) {
    value = (value as Record<PropertyKey, unknown> | undefined)?.[step]
    if (at instanceof z.ZodObject) at = variantOf(at.shape[String(step)], value)
    else if (at instanceof z.ZodRecord) at = variantOf(at.valueType, value)
    else if (at instanceof z.ZodArray) at = variantOf(at.element, value)
  }
  return at instanceof z.ZodObject ? Object.keys(at.shape) : []
}
