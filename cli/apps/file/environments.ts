// Handles the `environments` of a deploy file. Each environment can override any key in the rest of the file.
import * as z from 'zod'
import { FleetError, fields, nearest, settings } from '../../../protocol/index.ts'
import type { Finding, YamlFile } from '../../input/yaml-file.ts'
import { variableHint } from './interpolate.ts'

const { coerce, isRecord, Literal } = settings

export const MAX_ENVIRONMENTS = 64
/** Each environment is validated with all the settings that it inherits. */
const MAX_VALUES = 100_000

type Path = readonly PropertyKey[]

/** The unvalidated content of a deploy file, either with one environment's overrides applied or with none. */
export interface Variant {
  readonly environment: string | undefined
  readonly value: unknown
  /** Errors found before schema validation. Each replaces the schema's error for the same key. */
  readonly problems: readonly Finding[]
  /** Warnings about unexpanded variables. If the schema rejects the same key, the warning becomes the error text. */
  readonly literals?: readonly Finding[]
  /** Maps a key path in `value` to its path in the YAML file, which may be under `environments`. */
  locate(path: Path): Path
}

const sectionsSchema = z.looseObject({
  environments: z
    .record(fields.label, z.custom(isSection, 'expected a mapping of settings to override, such as "group: staging"'))
    .refine(all => Object.keys(all).length <= MAX_ENVIRONMENTS, `expected at most ${MAX_ENVIRONMENTS} environments`)
    .optional(),
})

function isSection(value: unknown): boolean {
  return isRecord(value) || isNull(value)
}

const isNull = (value: unknown): value is settings.Literal => value instanceof Literal && value.value === null

/** Returns the base variant, followed by one per environment. `schema` determines which values are maps and lists. */
export function variantsOf(yaml: YamlFile, schema: z.ZodType): Variant[] {
  const plain = { environment: undefined, problems: [], locate: (path: Path) => path }
  if (!isRecord(yaml.content)) return [{ ...plain, value: coerce(schema, yaml.content) }]
  const { environments: given, ...rest } = yaml.content
  const { environments = {} } = yaml.check(sectionsSchema, { environments: isNull(given) ? undefined : given })
  const base = coerce(schema, rest)
  const names = Object.keys(environments)
  const fitting = Math.floor(MAX_VALUES / countValues(base))
  if (names.length > fitting) {
    const text = `the file is too large: its environments repeat more than ${MAX_VALUES} values; use fewer of either`
    throw yaml.refusal([{ path: ['environments', names[fitting]!], text }])
  }
  return [
    { ...plain, value: base },
    ...Object.entries(environments).map(([name, section]) =>
      withEnvironment(schema, base, name, isRecord(section) ? section : {}),
    ),
  ]
}

/** Counts a long text as several values. */
function countValues(value: unknown): number {
  if (typeof value === 'string') return 1 + value.length / 64
  const items = Array.isArray(value) || isRecord(value) ? Object.values(value) : []
  return items.reduce((count: number, item) => count + countValues(item), 1)
}

/** Returns the variant for `environment`. Throws `bad-input` if the file has no such environment. */
export function chooseVariant<V extends Variant>(
  file: string,
  variants: readonly V[],
  environment: string | undefined,
): V {
  const chosen = variants.find(variant => variant.environment === environment)
  if (chosen !== undefined) return chosen
  const names = variants.flatMap(variant => variant.environment ?? [])
  const remedy = names.length === 0 ? 'add it under "environments"' : `choose one of: ${names.join(', ')}`
  throw new FleetError('bad-input', `${file} has no environment ${environment}; ${remedy}`)
}

function withEnvironment(schema: z.ZodType, base: unknown, name: string, section: Record<string, unknown>): Variant {
  const nulls = nullsIn(section, [])
  const removed = nulls.filter(({ isWritten }) => isWritten).map(({ path }) => path)
  const overrides = coerce(schema, removed.reduce(without, section))
  const inSection = (path: Path): Path => ['environments', name, ...path]
  return {
    environment: name,
    value: merge(removed.reduce(without, base), overrides),
    problems: nulls.flatMap(({ path, isWritten }) => {
      const problem = isWritten ? removalProblem(base, path) : emptyKeyProblem(base, path)
      return problem === undefined ? [] : [{ path: inSection(path), text: `${inSection(path).join('.')}: ${problem}` }]
    }),
    locate: path =>
      removed.some(each => each.every((key, at) => key === path[at])) || isOverridden(base, overrides, path)
        ? inSection(path)
        : path,
  }
}

/** Applies overrides. Maps are merged key by key; any other value, including a list, replaces the base value. */
function merge(base: unknown, overrides: unknown): unknown {
  if (!isRecord(base) || !isRecord(overrides)) return overrides
  const merged = Object.entries(overrides).map(([key, value]) => [key, merge(valueAt(base, [key]), value)])
  return { ...base, ...Object.fromEntries(merged) }
}

/** Lists the keys with null values. `isWritten` is true for an explicit `null` or `~`, and false for an empty value. */
function nullsIn(value: unknown, path: Path): { path: Path; isWritten: boolean }[] {
  if (isNull(value)) return [{ path, isWritten: value.source !== '' }]
  return isRecord(value) ? Object.entries(value).flatMap(([key, item]) => nullsIn(item, [...path, key])) : []
}

/**
 * Reports a `null` override of a key that the base settings lack. The key is probably misspelt, which would leave the
 * intended key in effect.
 */
function removalProblem(base: unknown, path: Path): string | undefined {
  if (valueAt(base, path) !== undefined) return undefined
  const parent = valueAt(base, path.slice(0, -1))
  const meant = nearest(String(path.at(-1)), isRecord(parent) ? Object.keys(parent) : [])
  const remedy = meant === undefined ? 'delete it' : `did you mean ${meant}?`
  return `null removes an inherited key, but the file has no ${path.join('.')} to remove; ${remedy}`
}

/** Reports an empty override of an existing key, because the user could mean to keep or to remove the base value. */
const emptyKeyProblem = (base: unknown, path: Path): string | undefined =>
  valueAt(base, path) == null
    ? undefined
    : `it is empty; give it a value, write null to remove the inherited ${path.join('.')}, or delete this key to inherit the value`

function isOverridden(base: unknown, overrides: unknown, [key, ...rest]: Path): boolean {
  if (overrides === undefined) return false
  if (key === undefined || !isRecord(base) || !isRecord(overrides)) return true
  return isOverridden(valueAt(base, [key]), valueAt(overrides, [key]), rest)
}

const valueAt = (value: unknown, path: Path): unknown =>
  path.reduce((at, key) => (isRecord(at) && Object.hasOwn(at, key) ? at[String(key)] : undefined), value)

function without(value: unknown, [key, ...rest]: Path): unknown {
  if (!isRecord(value) || key === undefined || !Object.hasOwn(value, key)) return value
  const { [String(key)]: inner, ...others } = value
  return rest.length === 0 ? others : { ...value, [key]: without(inner, rest) }
}

/**
 * Replaces the schema error `problem` with an error or warning that was already found for the same key, if there is
 * one. The schema rejects a list item, such as a long-form port, as a whole, so an error or warning about any key
 * inside that item matches too.
 */
const causeOf = (problem: Finding, { value, problems, literals = [] }: Variant): Finding =>
  [...problems, ...literals].find(({ path }) =>
    [path, ...(typeof path.at(-2) === 'number' ? [path.slice(0, -1)] : [])].some(
      each => each.join('.') === problem.path.join('.'),
    ),
  ) ?? withVariableHint(problem, value)

function withVariableHint(problem: Finding, file: unknown): Finding {
  const { valuePath: path, text } = problem
  if (path === undefined) return problem
  const value = path.reduce<unknown>((at, key) => (Array.isArray(at) ? at[Number(key)] : valueAt(at, [key])), file)
  const hint = variableHint(path, value)
  return hint === undefined ? problem : { ...problem, text: `${text}; ${hint}` }
}

/**
 * Validates every variant and returns the parsed results, or throws `bad-input` with all problems. If the base variant
 * is not the `chosen` one, it may omit required keys that the environments supply. Such an incomplete base variant is
 * left out of the results.
 */
export function checkVariants<S extends z.ZodType, V extends Variant>(
  yaml: YamlFile,
  schema: S,
  variants: readonly V[],
  chosen: V,
): Map<V, z.output<S>> {
  const results = new Map<V, z.output<S>>()
  const problems = new Map<string, Finding>()
  for (const variant of variants) {
    const { environment, value, locate } = variant
    const attempt = yaml.attempt(schema, value, locate)
    if (attempt.data !== undefined) results.set(variant, attempt.data)
    for (const problem of [...variant.problems, ...attempt.problems.map(each => causeOf(each, variant))]) {
      if (problem.isMissing && environment === undefined && variant !== chosen) continue
      const isInherited = environment !== undefined && problem.path[0] !== 'environments'
      const text = isInherited ? `${problem.text} (in environment ${environment})` : problem.text
      if (!problems.has(problem.text)) problems.set(problem.text, { ...problem, text })
    }
  }
  if (problems.size > 0) throw yaml.refusal([...problems.values()])
  return results
}
