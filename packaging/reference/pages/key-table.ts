// The key tables and other blocks that the reference pages of deploy.yaml and fleetd.yaml share.
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { type Bounds, type Key, keysIn, type Shape } from '../keys/types.ts'
import { code, fence, table } from '../markdown.ts'

export const example = (file: string): string =>
  fence('yaml', readFileSync(resolve(import.meta.dirname, '../examples', file), 'utf8'))

export const NOTATION: string = `\
In the tables, \`NAME\` is a name that you choose, and \`[]\` marks the items of a list. A required key is needed only if its
section is there. A duration has a unit, as in \`500ms\`, \`1h30m\` or \`7d\`. A list of one item needs no brackets, and a map of
text may be a list of \`KEY=VALUE\`. A *slot* is the directory on a host that holds one unpacked image.`

export const KEY_HEADS: readonly string[] = ['Key', 'Type', 'Default', 'Description']

export const keyNamed = (keys: readonly Key[], name: string): Key => keys.find(key => key.name === name)!

export const keysExcept = (keys: readonly Key[], names: readonly string[]): Key[] =>
  keys.filter(({ name }) => !names.includes(name))

/** Renders a table of the keys and all their nested keys. */
export const keyTable = (keys: readonly Key[], prefix = ''): string => table(KEY_HEADS, rowsOf(keys, prefix))

/** Renders the keys of a health check as a separate section, because checks occur in several places. */
export const checksSection = (checks: Key): string[] => [
  '## Checks',
  'Each item of a `checks` list has exactly one of `http`, `tcp` and `exec`.',
  keyTable(keysIn(checks.shape), 'checks[].'),
]

export const cellsOf = (key: Key): string[] => [
  typeOf(key.shape).replace('sections', key.name === 'checks' ? '[checks](#checks)' : 'sections'),
  key.isRequired ? 'required' : (key.default ?? ''),
  key.description,
]

const rowsOf = (keys: readonly Key[], prefix: string): string[][] =>
  keys.flatMap(key => {
    const path = prefix + key.name
    const step = key.shape.kind === 'list' ? '[].' : key.shape.kind === 'map' ? '.NAME.' : '.'
    return [[code(path), ...cellsOf(key)], ...(key.name === 'checks' ? [] : rowsOf(keysIn(key.shape), path + step))]
  })

function typeOf(shape: Shape): string {
  switch (shape.kind) {
    case 'text':
      return shape.max === undefined ? 'text' : `text (up to ${shape.max} characters)`
    case 'number':
      return (shape.isInteger ? 'integer' : 'number') + rangeOf(shape)
    case 'duration':
      return `duration${shape.range ? ` (${shape.range})` : ''}${shape.words.includes('never') ? ' or `never`' : ''}`
    case 'constant':
      return code(String(shape.value))
    case 'choice':
      return shape.values.map(code).join(', ')
    case 'list':
      return `list${contentOf(shape.item)}${shape.max === undefined ? '' : rangeOf(shape)}`
    case 'map':
      return `map${contentOf(shape.value)}`
    case 'either':
      return shape.options.map(option => (option.kind === 'list' ? 'list' : typeOf(option))).join(' or ')
    default:
      return shape.kind
  }
}

const contentOf = ({ kind }: Shape): string => (kind === 'text' ? ' of text' : kind === 'section' ? ' of sections' : '')

function rangeOf({ min, max }: Bounds): string {
  if (max === undefined) return min === undefined ? '' : ` (at least ${min})`
  return min === max ? ` (exactly ${max})` : ` (${min ?? 'up'} to ${max})`
}
