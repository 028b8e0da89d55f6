// Parses Compose files into trees whose nodes record their file and line, and merges the trees by Compose's rules.
import { dirname } from 'node:path'
import { isAlias, isMap, isNode, isScalar, isSeq, type YAMLMap } from 'yaml'
import { FleetError } from '../../../protocol/errors.ts'
import { parseYamlDocument } from '../../../protocol/input/yaml.ts'
import { keyText } from '../../../protocol/input/yaml-review.ts'
import type { Text, Variables } from './variables.ts'

export interface Node extends Partial<Pick<Text, 'unset' | 'fromShell'>> {
  /** Numbers and booleans are kept as strings, exactly as written. */
  readonly value: string | null | Node[] | Map<string, Node>
  readonly place: string
  /** The directory against which relative paths in this node are resolved. */
  readonly directory: string
  /** The YAML tag that controls merging: `!reset` removes an earlier file's value, and `!override` replaces it. */
  readonly tag?: string | undefined
}

export function parseTree(file: string, bytes: Uint8Array, variables: Variables, directory = dirname(file)): Node {
  const { document, lineAt } = parseYamlDocument(file, bytes)
  const anchors = new Map<string, Node>()
  const placeOf = (node: unknown): string => `${file}:${lineAt((isNode(node) && node.range?.[0]) || 0)}`

  function convert(node: unknown, place = placeOf(node)): Node {
    if (isAlias(node)) return anchors.get(node.source)!
    const converted = { place, directory, tag: isNode(node) ? node.tag : undefined, ...contentOf(node, place) }
    if (isNode(node) && node.anchor !== undefined) anchors.set(node.anchor, converted)
    return converted
  }

  function contentOf(node: unknown, place: string): Pick<Node, 'value'> {
    if (isSeq(node)) return { value: node.items.map(item => convert(item)) }
    if (isMap(node)) return { value: entriesOf(node) }
    return isScalar(node) && node.value !== null ? variables.expand(keyText(node), place) : { value: null }
  }

  function entriesOf({ items }: YAMLMap): Map<string, Node> {
    const own = new Map<string, Node>()
    const inherited = new Map<string, Node>()
    for (const { key, value } of items) {
      const name = convert(key).value
      const node = convert(value, placeOf(key))
      if (isScalar(key) && typeof key.value === 'symbol') inherit(inherited, node, placeOf(key))
      else own.set(isScalar(key) ? keyText(key) : String(name), node)
    }
    return new Map([...inherited, ...own])
  }

  return convert(document.contents)
}

/** Applies a YAML merge key (`<<`). If several merged mappings define a key, the first definition wins. */
function inherit(into: Map<string, Node>, from: Node, place: string): void {
  for (const { value } of Array.isArray(from.value) ? from.value : [from]) {
    if (!(value instanceof Map)) throw new FleetError('bad-input', `${place}: merge key << must refer to a mapping`)
    for (const [key, node] of value) if (!into.has(key)) into.set(key, node)
  }
}

export const childOf = (node: Node | undefined, key: string): Node | undefined =>
  node?.value instanceof Map ? node.value.get(key) : undefined

export const mapChildren = (node: Node, change: (child: Node, key: string) => Node): Node =>
  node.value instanceof Map
    ? { ...node, value: new Map([...node.value].map(([key, child]) => [key, change(child, key)])) }
    : node

/** Converts a list of `NAME` or `NAME=VALUE` items into a mapping. */
function asMapping(node: Node): Node {
  if (!Array.isArray(node.value)) return node
  const entries = node.value.map((item): [string, Node] => {
    if (typeof item.value !== 'string') throw new FleetError('bad-input', `${item.place}: expected NAME or NAME=VALUE`)
    const [name = '', ...value] = item.value.split('=')
    return [name, { ...item, value: value.length === 0 ? null : value.join('=') }]
  })
  return { ...node, value: new Map(entries) }
}

const asList = (node: Node): Node => (typeof node.value === 'string' ? { ...node, value: [node] } : node)

const under = (key: string, node: Node): Node =>
  typeof node.value === 'string' ? { ...node, value: new Map([[key, { ...node, tag: undefined }]]) } : node

/** Converts keys that allow two syntaxes to one canonical form, so that files can be merged. */
export const normalizeService = (service: Node): Node =>
  mapChildren(service, (node, key) => {
    if (['environment', 'depends_on', 'networks', 'labels'].includes(key)) return asMapping(node)
    if (['env_file', 'tmpfs'].includes(key)) return asList(node)
    if (key === 'extends') return under('service', node)
    if (key !== 'build') return node
    return mapChildren(under('context', node), (child, name) => (name === 'args' ? asMapping(child) : child))
  })

const REPLACED = /^(command|entrypoint|healthcheck\.test|environment\..*)$/

/** Merges `over` into `base`: mappings by key, lists by concatenation. `path` is their location within a service. */
export function merge(base: Node | undefined, over: Node, path: readonly string[] = []): Node {
  if (base === undefined || over.tag === '!reset' || over.tag === '!override') return over
  if (base.tag === '!reset' || REPLACED.test(path.join('.'))) return over
  if (over.value === null) return base
  if (Array.isArray(base.value) && Array.isArray(over.value)) return { ...base, value: [...base.value, ...over.value] }
  if (!(base.value instanceof Map && over.value instanceof Map)) return over
  const merged = new Map(base.value)
  for (const [key, node] of over.value) {
    const inner = path.length === 1 && path[0] === 'services' ? [] : [...path, key]
    merged.set(key, merge(merged.get(key), node, inner))
  }
  return { ...base, value: merged }
}
