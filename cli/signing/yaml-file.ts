import { readFile } from 'node:fs/promises'
import type * as z from 'zod'
import { FleetError } from '../../protocol/errors.ts'
import { characterHint } from '../../protocol/input/text.ts'
import { parseYaml } from '../../protocol/input/yaml.ts'
import { nearest } from '../../protocol/nearest.ts'
import { coerce } from '../../protocol/settings/coerce.ts'

const MAX_PROBLEMS = 20

/** A YAML file that has been parsed but not validated. */
export interface YamlFile {
  /** The content, converted to the types that `schema` expects. */
  valueFor(schema: z.ZodType): unknown
  /** `FILE:LINE` of a key. */
  placeOf(path: readonly PropertyKey[]): string
  /** Throws `bad-input` with the file, line and remedy of every problem. `value` defaults to the document's. */
  check<S extends z.ZodType>(schema: S, value?: unknown): z.output<S>
}

/** `named` prefixes the file's name in a read error. Throws `bad-input`. */
export async function openYaml(file: string, named = ''): Promise<YamlFile> {
  const bytes = await readFile(file).catch((error: NodeJS.ErrnoException) => {
    throw new FleetError(
      'bad-input',
      `${named}${file}: ${error.code === 'ENOENT' ? 'there is no such file' : error.message}`,
    )
  })
  const { content, lineOf } = parseYaml(file, bytes)
  return {
    valueFor: schema => coerce(schema, content),
    placeOf: path => `${file}:${lineOf(path)}`,
    check(schema, value = coerce(schema, content)) {
      const checked = schema.safeParse(value, { error: describe, reportInput: true })
      if (checked.success) return checked.data
      const problems = checked.error.issues
        .flatMap(problemsOf)
        .map(({ path, text }) => ({ line: lineOf(path), text }))
        .sort((a, b) => a.line - b.line)
        .slice(0, MAX_PROBLEMS)
        .map(({ line, text }) => `${file}:${line}: ${text}`)
      throw new FleetError(
        'bad-input',
        problems[0]!,
        problems.length > 1 ? { detail: { more: problems.slice(1) } } : {},
      )
    },
  }
}

export const readYaml = async <S extends z.ZodType>(file: string, schema: S, named = ''): Promise<z.output<S>> =>
  (await openYaml(file, named)).check(schema)

/** For an unknown key, the message is the list of known ones, which only the error map can see. */
const describe: z.core.$ZodErrorMap = issue => {
  if (issue.code === 'unrecognized_keys') return Object.keys((issue.inst as z.ZodObject).shape).join(', ')
  if (issue.code !== 'invalid_type') return undefined
  if (issue.input === null) return 'it is empty; give it a value, or remove the key'
  return issue.input === undefined ? 'it is required' : undefined
}

function problemsOf(issue: z.core.$ZodIssue): { path: PropertyKey[]; text: string }[] {
  if (issue.code !== 'unrecognized_keys') {
    const cause = issue.code === 'invalid_key' ? (issue.issues[0]?.message ?? issue.message) : issue.message
    const message = cause + (issue.code === 'custom' ? '' : characterHint(issue.input))
    return [{ path: issue.path, text: issue.path.length === 0 ? message : `${issue.path.join('.')}: ${message}` }]
  }
  return issue.keys.map(key => {
    const path = [...issue.path, key]
    const meant = nearest(key, issue.message.split(', '))
    const hint = meant === undefined ? `known are ${issue.message}` : `did you mean ${meant}?`
    return {
      path,
      text: `unknown key ${path.join('.')}${characterHint(key) || `; ${hint}`}`,
    }
  })
}
