import type * as z from 'zod'
import { FleetError } from '../../protocol/errors.ts'
import { durationRounding } from '../../protocol/input/duration.ts'
import { characterHint } from '../../protocol/input/text.ts'
import { parseYaml, tooLarge } from '../../protocol/input/yaml.ts'
import { nearest } from '../../protocol/nearest.ts'
import { coerce, isRecord } from '../../protocol/settings/coerce.ts'
import type { Context } from '../context.ts'
import { plain } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'
import { readStart } from './read-input.ts'

const MAX_PROBLEMS = 20
/** The maximum number of problems to examine. Finding each one's line number and similar keys is slow. */
const MAX_PLACED = 200
/** The maximum size of a YAML file. The settings themselves are limited to 64 KiB; the rest allows for comments. */
const MAX_FILE_BYTES = 1024 * 1024

type Locate = (path: readonly PropertyKey[]) => readonly PropertyKey[]

export interface Finding {
  readonly path: readonly PropertyKey[]
  readonly text: string
  /** True if the problem is a missing required key. */
  readonly isMissing?: boolean
  /** The rejected value's path in the validated object, not in the file. Not set for an invalid or unknown key. */
  readonly valuePath?: readonly PropertyKey[] | undefined
}

/** A YAML file that has been parsed but not validated. */
export interface YamlFile {
  /** The parsed document, with each non-string scalar wrapped in a `Literal`. Use `coerce` to get plain values. */
  readonly content: unknown
  /** Returns the location of a key as `FILE:LINE`. */
  placeOf(path: readonly PropertyKey[]): string
  /** Validates `value` (default: the document). Throws `bad-input` with the file, line and remedy of every problem. */
  check<S extends z.ZodType>(schema: S, value?: unknown): z.output<S>
  /** Like `check`, but returns the problems instead of throwing. `locate` maps a key of `value` to its YAML path. */
  attempt<S extends z.ZodType>(schema: S, value: unknown, locate?: Locate): { data?: z.output<S>; problems: Finding[] }
  /** Builds a `bad-input` error that lists the problems, sorted by line number. */
  refusal(problems: readonly Finding[]): FleetError
  /** Formats warnings for values that `check` rounded or dropped in `result`, plus the findings in `more`. */
  warningsFor(result: unknown, more?: readonly Finding[]): string[]
}

/** Reads and parses a YAML file, or throws `bad-input`. `named` is a prefix for read errors, such as "--file ". */
export async function openYaml(file: string, named = ''): Promise<YamlFile> {
  const bytes = await readStart(file, MAX_FILE_BYTES).catch((error: NodeJS.ErrnoException) => {
    throw new FleetError(
      'bad-input',
      `${named}${file}: ${error.code === 'ENOENT' ? 'there is no such file' : error.message}`,
    )
  })
  if (bytes.byteLength > MAX_FILE_BYTES) throw tooLarge(named + file, bytes, MAX_FILE_BYTES)
  const { content, warnings, lineOf } = parseYaml(file, bytes)
  return settingsFile(file, { content, warnings, placeOf: path => `${file}:${lineOf(path)}` })
}

/** Treats settings as the content of `file`, wherever they came from. */
export function settingsFile(
  file: string,
  { content, warnings, placeOf }: Pick<YamlFile, 'content' | 'placeOf'> & { readonly warnings: readonly string[] },
): YamlFile {
  const lineOf = (place: string): number => Number(place.slice(place.lastIndexOf(':') + 1))
  const refusal = (problems: readonly Finding[]): FleetError => {
    const [first, ...more] = problems
      .slice(0, MAX_PLACED)
      .map(({ path, text }) => ({ place: placeOf(path), text }))
      .sort((a, b) => lineOf(a.place) - lineOf(b.place))
      .slice(0, MAX_PROBLEMS)
      .map(({ place, text }) => `${place}: ${text}`)
    return new FleetError('bad-input', first!, more.length > 0 ? { detail: { more } } : {})
  }
  return {
    content,
    attempt,
    refusal,
    warningsFor(result, more = []) {
      const losses = [...lossesIn(content, result, []), ...more.slice(0, MAX_PLACED)].map(
        ({ path, text }) => `${placeOf(path)}: ${text}`,
      )
      const all = [...warnings, ...losses].map(plain)
      const rest = all.length - MAX_PROBLEMS
      return rest > 0 ? [...all.slice(0, MAX_PROBLEMS), `${file}: ${rest} more warnings`] : all
    },
    placeOf,
    check(schema, value = coerce(schema, content)) {
      const { data, problems } = attempt(schema, value)
      if (problems.length > 0) throw refusal(problems)
      return data!
    },
  }
}

const attempt: YamlFile['attempt'] = (schema, value, locate = path => path) => {
  const checked = schema.safeParse(value, { error: describe, reportInput: true })
  if (checked.success) return { data: checked.data, problems: [] }
  return { problems: checked.error.issues.slice(0, MAX_PLACED).flatMap(issue => problemsOf(issue, locate)) }
}

/** Reads and validates a file, and prints its warnings. */
export async function readYaml<S extends z.ZodType>(
  context: Context,
  file: string,
  schema: S,
  named = '',
): Promise<z.output<S>> {
  const yaml = await openYaml(file, named)
  const result = yaml.check(schema)
  printWarnings(context, yaml.warningsFor(result))
  return result
}

/** Finds the durations that were rounded, and the `[KEY=VALUE]` list items overridden by a later item with that key. */
function lossesIn(given: unknown, result: unknown, path: PropertyKey[]): Finding[] {
  const rounding = typeof given === 'string' && typeof result === 'number' ? durationRounding(given) : undefined
  if (rounding !== undefined) return [{ path, text: rounding }]
  if (Array.isArray(given) && isRecord(result))
    return given.flatMap((item, at) => {
      const [key = ''] = String(item).split('=', 1)
      const text = `${key} is given more than once; only the last value is used`
      return !Object.hasOwn(result, key) || item === `${key}=${result[key]}` ? [] : [{ path: [...path, at], text }]
    })
  // The schema accepts a single mapping in place of a one-item list, so compare the mapping with the list's only item.
  if (isRecord(given) && Array.isArray(result)) return lossesIn(given, result[0], path)
  if (!(isRecord(given) || Array.isArray(given)) || typeof result !== 'object' || result === null) return []
  return Object.entries(given).flatMap(([key, item]) =>
    lossesIn(item, Reflect.get(result, key), [...path, Array.isArray(given) ? Number(key) : key]),
  )
}

/**
 * Customizes zod's error messages. For an unknown key, the message is the list of valid keys, because zod exposes that
 * list only to an error map such as this one.
 */
const describe: z.core.$ZodErrorMap = issue => {
  if (issue.code === 'unrecognized_keys') return Object.keys((issue.inst as z.ZodObject).shape).join(', ')
  if (issue.code !== 'invalid_type') return undefined
  if (issue.input === null) return 'it is empty; give it a value, or remove the key'
  return issue.input === undefined ? 'it is required' : undefined
}

function problemsOf(issue: z.core.$ZodIssue, locate: Locate): Finding[] {
  if (issue.code !== 'unrecognized_keys') {
    const cause = issue.code === 'invalid_key' ? (issue.issues[0]?.message ?? issue.message) : issue.message
    const message = cause + (issue.code === 'custom' ? '' : characterHint(issue.input))
    const path = locate(issue.path)
    const isMissing = issue.code === 'invalid_type' && issue.input === undefined
    const valuePath = issue.code === 'invalid_key' ? undefined : issue.path
    return [{ path, text: path.length === 0 ? message : `${path.join('.')}: ${message}`, isMissing, valuePath }]
  }
  return issue.keys.slice(0, MAX_PLACED).map(key => {
    const path = locate([...issue.path, key])
    const meant = nearest(key, issue.message.split(', '))
    const hint = meant === undefined ? `known are ${issue.message}` : `did you mean ${meant}?`
    return {
      path,
      text: `unknown key ${path.join('.')}${characterHint(key) || `; ${hint}`}`,
    }
  })
}
