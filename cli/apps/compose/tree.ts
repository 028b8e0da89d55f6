// Turns a Compose file into a tree whose nodes record their file and line, with aliases and variables expanded.
import { isAlias, isMap, isNode, isScalar, isSeq, type Scalar, type YAMLMap } from 'yaml'
import { FleetError } from '../../../protocol/errors.ts'
import type { parseYamlDocument } from '../../../protocol/input/yaml.ts'
import { keyText } from '../../../protocol/input/yaml-review.ts'
import { Literal } from '../../../protocol/settings/coerce.ts'
import type { Text, Variables } from './variables.ts'

/** What reading one node costs, in characters. */
export const NODE_COST = 40

/** What relative paths and variables refer to. An included file has its own. */
export interface Scope {
  readonly directory: string
  readonly variables: Variables
}

export interface Node extends Pick<Text, 'unset'> {
  /** A number or a boolean is the text that Compose makes of it. */
  readonly value: string | null | Node[] | Map<string, Node>
  /** Set if YAML reads the value as a number or a boolean. */
  readonly literal?: Literal | undefined
  readonly place: string
  readonly scope: Scope
  /** The YAML tag that controls merging: `!reset` removes an earlier file's value, and `!override` replaces it. */
  readonly tag?: string | undefined
}

export type Parsed = ReturnType<typeof parseYamlDocument>

export function treeOf(file: string, { document, text, lineAt }: Parsed, scope: Scope): Node {
  const { variables } = scope
  const anchors = new Map<string, Node>()
  const placeOf = (node: unknown): string => `${file}:${lineAt((isNode(node) && node.range?.[0]) || 0)}`

  function convert(node: unknown, place = placeOf(node)): Node {
    if (isAlias(node)) return anchors.get(node.source)!
    variables.sources.values.spend(NODE_COST, place)
    const converted = { place, scope, tag: isNode(node) ? node.tag : undefined, ...contentOf(node, place) }
    if (isNode(node) && node.anchor !== undefined) anchors.set(node.anchor, converted)
    return converted
  }

  function contentOf(node: unknown, place: string): Pick<Node, 'value' | 'literal'> {
    if (isSeq(node)) return { value: node.items.map(item => convert(item)) }
    if (isMap(node)) return { value: entriesOf(node) }
    if (!isScalar(node) || node.value === null) return { value: null }
    variables.sources.values.spend(keyText(node).length, place)
    // Unlike the library, Compose adds no line break to a block that ends the file without one.
    const isCutOff =
      node.type?.startsWith('BLOCK') && node.range?.[1] === text.length && !/\n *$/.test(text.slice(-200))
    return literalOf(node) ?? variables.expand(isCutOff ? keyText(node).replace(/\n$/, '') : keyText(node), place)
  }

  function entriesOf({ items }: YAMLMap): Map<string, Node> {
    const own = new Map<string, Node>()
    const inherited = new Map<string, Node>()
    for (const { key, value } of items) {
      const place = placeOf(key)
      if (isScalar(key) && key.anchor !== undefined) convert(key)
      const name = isScalar(key) ? keyText(key) : convert(key).value
      if (typeof name !== 'string' || name.includes('\0'))
        throw new FleetError('bad-input', `${place}: expected a name as the key`)
      if (isScalar(key) && typeof key.value === 'symbol') inherit(inherited, convert(value, place))
      else own.set(name, convert(value, place))
    }
    return new Map([...inherited, ...own])
  }

  return convert(document.contents)
}

/** Applies a YAML merge key (`<<`). If several merged mappings define a key, the first definition wins. */
function inherit(into: Map<string, Node>, from: Node): void {
  for (const { value } of Array.isArray(from.value) ? from.value : [from])
    for (const [key, node] of value as Map<string, Node>) if (!into.has(key)) into.set(key, node)
}

/** Reads an unquoted number or boolean as Compose does: `010` is 8, `1.10` is 1.1, and `True` is true. */
function literalOf(scalar: Scalar): Pick<Node, 'value' | 'literal'> | undefined {
  const source = keyText(scalar)
  if (scalar.type !== 'PLAIN' || scalar.tag?.endsWith(':str') || source.length > 64) return undefined
  const literal = new Literal(scalar.value, source)
  if (typeof scalar.value === 'boolean') return { value: `${scalar.value}`, literal }
  const [, sign, digits = ''] = /^([-+]?)([\d.].*)$/.exec(source.replaceAll(/(?<!^)_/g, '')) ?? []
  if (/^(0x[\da-f]+|0o?[0-7]+|0b[01]+|[1-9]\d*|0)$/i.test(digits)) {
    const whole = BigInt(digits.replace(/^0(?=\d)/, '0o'))
    if (whole < 2n ** 64n) return { value: `${sign === '-' ? -whole : whole}`, literal }
  }
  if (!/^(\.\d+|\d+(\.\d*)?)(e[-+]?\d+)?$/i.test(digits) || !Number.isFinite(Number(digits))) return undefined
  const number = Number(sign + digits)
  const exponent = Number(number.toExponential().split('e')[1])
  const value = exponent < -4 || exponent >= 6 ? number.toExponential().replace(/(?<=e.)\d$/, '0$&') : `${number}`
  return { value, literal }
}

export const childOf = (node: Node | undefined, key: string): Node | undefined =>
  node?.value instanceof Map ? node.value.get(key) : undefined

export const mapChildren = (node: Node, change: (child: Node, key: string) => Node): Node =>
  node.value instanceof Map
    ? { ...node, value: new Map([...node.value].map(([key, child]) => [key, change(child, key)])) }
    : node
