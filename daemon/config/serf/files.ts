import { existsSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { nearest } from '../../../protocol/index.ts'
import { isObject, readJson } from './json.ts'
import { ALL_KEYS, KEYS, type KeyName, quoted, type Report, type Setting } from './keys.ts'

/** Reads a configuration file, or the `.json` files of a directory in lexical order, without descending. */
export function readPath(path: string, { problems }: Report): Setting[] {
  return filesAt(path, problems).flatMap(name => {
    const file = readJson(name, problems)
    if (file === undefined) return []
    return Object.entries(file.values).flatMap(([key, value]) => settingsOf(key, value, file.where(key), problems))
  })
}

/** Reads the file in which Serf saves its tags. A missing file yields no tags. */
export function readTagsFile(path: string, { problems }: Report): Setting[] {
  if (!existsSync(path)) return []
  return tagsOf(readJson(path, problems)?.values ?? {}, path, problems)
}

function filesAt(path: string, problems: string[]): string[] {
  try {
    if (!statSync(path).isDirectory()) return [path]
    return readdirSync(path, { withFileTypes: true })
      .filter(entry => entry.name.endsWith('.json') && !entry.isDirectory())
      .map(({ name }) => join(path, name))
      .sort()
  } catch (error) {
    problems.push(`cannot read ${path}: ${(error as Error).message}`)
    return []
  }
}

const EXPECTED = {
  text: 'a string',
  number: 'a whole number',
  switch: 'true or false, without quotes',
  list: 'a list of strings',
  tags: 'an object, {"key": "value"}',
  object: 'an object',
} as const

/** Converts one key of a Serf configuration file into settings. As in Serf, keys ignore case, and null means unset. */
function settingsOf(written: string, value: unknown, line: string, problems: string[]): Setting[] {
  if (!Object.hasOwn(KEYS, written.toLowerCase())) {
    problems.push(`${line}: unknown key ${quoted(written)}; ${hintFor(written)}`)
    return []
  }
  if (value === null) return []
  const key = written.toLowerCase() as KeyName
  const where = `${line}: ${key}`
  const { kind } = KEYS[key]
  if (kind === 'text' && typeof value === 'string') return [{ key, where, value }]
  if (kind === 'switch' && typeof value === 'boolean') return [{ key, where, value }]
  if (kind === 'number' && Number.isInteger(value)) return [{ key, where, value: value as number }]
  if (kind === 'object' && isObject(value)) return [{ key, where, value: true }]
  if (kind === 'tags' && isObject(value)) return tagsOf(value, where, problems)
  if (kind === 'list' && Array.isArray(value) && value.every(item => typeof item === 'string'))
    return value.map(item => ({ key, where, value: item }))
  problems.push(`${where}: expected ${EXPECTED[kind]}, found ${kindOf(value)}`)
  return []
}

function tagsOf(tags: Readonly<Record<string, unknown>>, where: string, problems: string[]): Setting[] {
  return Object.entries(tags).flatMap(([tag, value]): Setting[] => {
    // Refuse non-integer numbers, because converting them to text would turn 1.10 into "1.1".
    if (value === null || typeof value === 'string' || typeof value === 'boolean' || Number.isSafeInteger(value))
      return [{ key: 'tags', where, tag, value: String(value ?? '') }]
    problems.push(`${where}: ${quoted(tag)}: expected a string in quotes, found ${kindOf(value)}`)
    return []
  })
}

function hintFor(written: string): string {
  if (written === 'leave_on_interrupt')
    return 'Serf replaced this setting with skip_leave_on_interrupt, which has the opposite meaning'
  const near = ALL_KEYS.find(([, { flag }]) => flag === written)?.[0] ?? nearest(written, Object.keys(KEYS))
  return near === undefined ? 'see "fleetd agent -help"' : `did you mean ${near}?`
}

function kindOf(value: unknown): string {
  if (Array.isArray(value))
    return value.every(item => typeof item === 'string') ? 'a list' : 'a list with items that are not strings'
  return isObject(value) ? 'an object' : `a ${typeof value}`
}
