import {
  isAlias,
  isCollection,
  isMap,
  isNode,
  isPair,
  isScalar,
  isSeq,
  type Node,
  type Pair,
  type Scalar,
  type YAMLMap,
} from 'yaml'

/**
 * The maximum number of values in a file after alias expansion, far more than any valid file needs. The YAML library's
 * own limit is not enough, because it does not count aliases of empty lists.
 */
const MAX_VALUES = 100_000
const MAX_CHARACTERS = 4 * 1024 * 1024
/** How deeply values may be nested, also through aliases. Settings have fewer than 10 levels. */
export const MAX_DEPTH = 128

export type Finding = readonly [offset: number, text: string]

export interface Review {
  readonly problems: Finding[]
  /** Warnings about text that looks like a value but that YAML discards. */
  readonly warnings: Finding[]
}

/** The size of a node with its aliases expanded. */
interface Size {
  values: number
  characters: number
  depth: number
}

const NOTHING: Size = { values: 0, characters: 0, depth: 0 }

interface Anchor {
  readonly node: Node
  /** The anchored node's expanded size. Undefined until the node has been fully visited. */
  size?: Size
  isUsed?: true
}

const QUOTE_IT = 'to keep the text, put the value in quotes'

const offsetOf = (node: Node): number => node.range?.[0] ?? 0

/** Returns a map key exactly as it was written, so that `010` does not become `10`. */
export const keyText = ({ value, source }: Scalar): string => (typeof value === 'string' ? value : (source ?? ''))

/** Checks a parsed document in one pass, without expanding its aliases. */
export function review(contents: unknown, text: string): Review {
  const found: Review = { problems: [], warnings: [] }
  const anchors = new Map<string, Anchor>()
  const declared: Anchor[] = []
  const total = { ...NOTHING }
  let isTooLarge = false

  /** Reports the first node at which the file exceeds a limit. */
  function count(node: Node, { values, characters, depth }: Size): void {
    total.values += values
    total.characters += characters
    if (isTooLarge || (total.values <= MAX_VALUES && total.characters <= MAX_CHARACTERS && depth <= MAX_DEPTH)) return
    isTooLarge = true
    const excess = depth > MAX_DEPTH ? 'too deeply nested' : 'too large'
    found.problems.push([offsetOf(node), `the file is ${excess} with its aliases expanded; use fewer aliases`])
  }

  const resolved = (node: unknown): unknown => (isAlias(node) ? anchors.get(node.source)?.node : node)

  function walkPair({ key, value }: Pair): Size {
    const size = sum([key, value].map(walk))
    const isMerge = isScalar(key) && typeof key.value === 'symbol'
    const merged = resolved(value)
    // An unknown alias has been reported.
    const isMapping = (item: unknown): boolean => isMap(resolved(item)) || (isAlias(item) && !resolved(item))
    if (isMerge && !(isSeq(merged) ? merged.items : [value]).every(isMapping))
      found.problems.push([offsetOf(key), 'not valid YAML: merge key << must refer to a mapping'])
    if (isCollection(resolved(key)))
      found.problems.push([offsetOf(key as Node), 'expected a name as the key; put a value with { } or [ ] in quotes'])
    return size
  }

  function walk(node: unknown): Size {
    if (isPair(node)) return walkPair(node)
    if (!isNode(node)) return NOTHING
    if (isAlias(node)) return follow(node, node.source)
    const anchor: Anchor = { node }
    if (node.anchor !== undefined) {
      anchors.set(node.anchor, anchor)
      declared.push(anchor)
    }
    if (isMap(node)) reviewKeys(node, found)
    if (isScalar(node)) reviewScalar(node, text, found)
    if (node.tag?.startsWith('!') === true)
      found.warnings.push([offsetOf(node), `${node.tag} is a YAML tag, not part of the value; ${QUOTE_IT}`])
    const own = { values: 1, characters: isScalar(node) ? (node.source?.length ?? 0) : 0, depth: 0 }
    count(node, own)
    const size = isCollection(node) ? sum([own, ...node.items.map(walk)]) : own
    anchor.size = { ...size, depth: size.depth + 1 }
    return anchor.size
  }

  function follow(alias: Node, name: string): Size {
    const anchor = anchors.get(name)
    if (anchor !== undefined) anchor.isUsed = true
    if (anchor?.size !== undefined) {
      count(alias, anchor.size)
      return anchor.size
    }
    const unknown = `unknown alias *${name}: there is no anchor &${name} above it; put a value that starts with * in quotes`
    found.problems.push([
      offsetOf(alias),
      anchor === undefined ? unknown : `alias *${name} is circular: it is inside its own anchor`,
    ])
    return NOTHING
  }

  walk(contents)
  for (const { node, isUsed } of declared)
    if (isScalar(node) && isUsed === undefined)
      found.warnings.push([offsetOf(node), `&${node.anchor} is a YAML anchor, not part of the value; ${QUOTE_IT}`])
  return found
}

const sum = (sizes: readonly Size[]): Size => ({
  values: sizes.reduce((total, { values }) => total + values, 0),
  characters: sizes.reduce((total, { characters }) => total + characters, 0),
  depth: sizes.reduce((most, { depth }) => Math.max(most, depth), 0),
})

/**
 * Reports duplicate and forbidden keys in a map. This replaces the YAML library's duplicate check, which takes
 * quadratic time.
 */
function reviewKeys({ items }: YAMLMap, { problems, warnings }: Review): void {
  const seen = new Map<string, Scalar>()
  for (const { key } of items) {
    // Skip merge keys (`<<`), which the library parses as symbols and which may be repeated.
    if (!isScalar(key) || typeof key.value === 'symbol') continue
    const name = keyText(key)
    const earlier = seen.get(name)
    seen.set(name, key)
    if (name === '__proto__') problems.push([offsetOf(key), '__proto__ cannot be a key; choose another name'])
    if (earlier === undefined) continue
    // YAML treats 1 and "1" as different keys, so that collision gets a warning instead of an error.
    if (earlier.value === key.value) problems.push([offsetOf(key), 'not valid YAML: Map keys must be unique'])
    else warnings.push([offsetOf(key), `${name} is given more than once; only the last value is used`])
  }
}

function reviewScalar(scalar: Scalar, text: string, { problems, warnings }: Review): void {
  const at = offsetOf(scalar)
  // Bytes in another encoding do no harm in a comment, so only keys and values are checked.
  if (typeof scalar.value === 'string' && scalar.value.includes('\ufffd'))
    problems.push([at, 'the file is not UTF-8; save it with UTF-8 encoding'])
  if (scalar.value === null && scalar.source === '' && /^[ \t]*#[^\s#]/.test(text.slice(at, at + 80)))
    warnings.push([at, `the value is empty, because # starts a comment; ${QUOTE_IT}`])
}
