import {
  Composer,
  CST,
  type Document,
  isAlias,
  isMap,
  isNode,
  isPair,
  isScalar,
  isSeq,
  Lexer,
  LineCounter,
  type Pair,
  Parser,
  type Scalar,
  type YAMLError,
  YAMLParseError,
} from 'yaml'
import { FleetError } from '../errors.ts'
import { Literal } from '../settings/coerce.ts'
import { decodeText } from './text.ts'
import { type Finding, keyText, MAX_DEPTH, review } from './yaml-review.ts'

const MAX_PROBLEMS = 20
/**
 * The maximum number of YAML tokens in a file. Each token can cost the parser a kilobyte of memory, and valid files
 * have fewer than 100,000.
 */
const MAX_TOKENS = 150_000
const MAX_BRACKETS = 64
/** The tokens that the lexer adds, which are not in the text. */
const MARKS: readonly string[] = [CST.DOCUMENT, CST.FLOW_END, CST.SCALAR]
const MAX_ALIASES = 4_096

export interface ParsedYaml {
  /** The content, with a `Literal` for each scalar that is not text. Pass it to `coerce`. */
  readonly content: unknown
  /** Warnings about text that looks like a value but that YAML discards, each as `FILE:LINE: ...`. */
  readonly warnings: readonly string[]
  /** Returns the line number of the key at `path`. If the key is missing, uses its nearest ancestor. */
  lineOf(path: readonly PropertyKey[]): number
}

/** Parses the bytes of `file`. Throws `bad-input` with the line and cause; `detail.more` lists further problems. */
export function parseYaml(file: string, bytes: Uint8Array): ParsedYaml {
  const { document, warnings, lineAt } = parseYamlDocument(file, bytes)
  return { content: contentOf(document), warnings, lineOf: path => lineAt(offsetOf(document, path)) }
}

/** Like `parseYaml`, but returns the syntax tree. The tree stays within the size limits even with aliases expanded. */
export function parseYamlDocument(
  file: string,
  bytes: Uint8Array,
): { document: Document; text: string; warnings: readonly string[]; lineAt(offset: number): number } {
  const text = decodeText(bytes)
  const lines = new LineCounter()
  const document = parse(file, text, lines)
  // An empty document reports line 0.
  const lineAt = (offset: number): number => Math.max(1, lines.linePos(offset).line)
  const { problems, warnings } =
    document.errors.length > 0
      ? { problems: syntaxProblems(document.errors, text), warnings: [] }
      : review(document.contents, text)
  const placed = (findings: readonly Finding[]): string[] => [
    ...new Set(findings.map(([offset, cause]) => `${file}:${lineAt(offset)}: ${cause}`)),
  ]
  const [first, ...more] = placed(problems)
  if (first !== undefined)
    throw new FleetError('bad-input', first, more.length > 0 ? { detail: { more: more.slice(0, MAX_PROBLEMS) } } : {})
  return { document, text, warnings: placed(warnings), lineAt }
}

/** The error for a file that goes on past `maxBytes`, a whole number of MiB. `start` is what was read of it. */
export function tooLarge(file: string, start: Uint8Array, maxBytes: number): FleetError {
  const line = start.subarray(0, maxBytes).reduce((count, byte) => count + Number(byte === 0x0a), 1)
  return new FleetError(
    'bad-input',
    `${file}:${line}: it is larger than ${maxBytes / 2 ** 20} MiB, the limit for a settings file`,
  )
}

/** Rejects a file with too many tokens, brackets or aliases. The lexer needs far less time and memory than the parser. */
function lex(file: string, text: string): string[] {
  const lexemes: string[] = []
  let [tokens, depth, aliases, offset] = [0, 0, 0, 0]
  const refusal = (excess: string): FleetError => excessAt(file, text, offset, excess)
  for (const token of new Lexer().lex(text)) {
    if (token === '[' || token === '{') depth += 1
    else if (token === ']' || token === '}') depth -= 1
    if (depth > MAX_BRACKETS) throw refusal(`${MAX_BRACKETS} levels of brackets`)
    if (token.startsWith('*') && ++aliases > MAX_ALIASES) throw refusal(`${MAX_ALIASES} aliases`)
    // Each escape can be a mistake of its own, so it counts as a token.
    tokens += token.startsWith('"') ? token.split('\\', MAX_TOKENS + 1).length : 1
    if (tokens > MAX_TOKENS) throw refusal(`${MAX_TOKENS} YAML tokens`)
    if (!MARKS.includes(token)) offset += token.length
    lexemes.push(token)
  }
  return lexemes
}

const excessAt = (file: string, text: string, offset: number, excess: string): FleetError =>
  new FleetError(
    'bad-input',
    `${file}:${text.slice(0, offset).split('\n').length}: the settings file is too large: it has more than ${excess}`,
  )

/** Parses the first document. The depth is checked on the way, since every later step recurses. */
function parse(file: string, text: string, lines: LineCounter): Document {
  const parser = new Parser(lines.addNewLine)
  const tokens: CST.Token[] = []
  lines.addNewLine(0)
  for (const lexeme of lex(file, text)) {
    for (const token of parser.next(lexeme)) tokens.push(token)
    if (parser.stack.length > MAX_DEPTH + 2) throw excessAt(file, text, parser.offset, `${MAX_DEPTH} levels of nesting`)
  }
  for (const token of parser.end()) tokens.push(token)
  // The library makes an Error for each of any number of mistakes, and their stack traces would take seconds.
  const { stackTraceLimit } = Error
  Error.stackTraceLimit = 0
  try {
    const [first, second] = new Composer({ merge: true, uniqueKeys: false }).compose(tokens, true, text.length)
    if (second !== undefined)
      first!.errors.push(new YAMLParseError([second.range[0], second.range[1]], 'MULTIPLE_DOCS', ''))
    return first!
  } finally {
    Error.stackTraceLimit = stackTraceLimit
  }
}

/**
 * Reports only the first syntax error, since it usually causes the later ones. Tab indentation errors are all reported,
 * because they are independent of each other.
 */
const syntaxProblems = (errors: readonly YAMLError[], text: string): Finding[] =>
  errors
    .filter(({ code }, at) => at === 0 || (code === errors[0]!.code && code === 'TAB_AS_INDENT'))
    .slice(0, MAX_PROBLEMS + 1)
    .map(error => {
      const at = originOf(error, text)
      return [at, `not valid YAML: ${causeOf(error, text, at)}`]
    })

/**
 * Finds the offset of an error's real cause, which may be before the reported position. A no-break space after a key
 * can make the parser fail on a later line.
 */
function originOf({ code, pos }: YAMLError, text: string): number {
  const key = code === 'TAB_AS_INDENT' ? -1 : text.slice(0, pos[0]).search(/^ *[\w-]+:\u00a0/m)
  return key === -1 ? pos[0] : key
}

function causeOf({ code, message }: YAMLError, text: string, at: number): string {
  if (code === 'TAB_AS_INDENT') return 'indent with spaces, not tabs'
  if (code === 'MULTIPLE_DOCS') return 'the file holds several documents; remove the "---" between them'
  const line = text.slice(text.lastIndexOf('\n', at) + 1).split('\n', 1)[0]!
  if (line.startsWith('```')) return 'remove the Markdown code fence (```)'
  if (line.includes('\u00a0')) return 'replace the no-break space (U+00A0) with an ordinary space'
  if (text.startsWith('${', at - 1)) return 'inside { } or [ ], put a value with ${...} in quotes'
  if (/: +(@|\*[/ ])/.test(line)) return 'put a value that starts with * or @ in quotes'
  return message.split('\n')[0]!
}

/** Converts a reviewed document. The library's conversion searches the whole document for each nested alias. */
function contentOf({ contents }: Document): unknown {
  const anchors = new Map<string, unknown>()

  function convert(node: unknown): unknown {
    if (isAlias(node)) return anchors.get(node.source)
    if (isPair(node)) return recordOf([node])
    if (!isNode(node)) return null
    const value = isMap(node) ? recordOf(node.items) : isSeq(node) ? node.items.map(convert) : scalarOf(node as Scalar)
    if (node.anchor !== undefined) anchors.set(node.anchor, value)
    return value
  }

  function recordOf(pairs: readonly Pair[]): object {
    const entries = new Map<string, unknown>()
    for (const pair of pairs) {
      const [key, value] = [convert(pair.key), convert(pair.value)]
      if (typeof key !== 'symbol') entries.set(nameOf(key), value)
      // A merge key (`<<`) adds the keys that are not set yet.
      else
        for (const [name, item] of [value].flat().flatMap(each => Object.entries(each as object)))
          if (!entries.has(name)) entries.set(name, item)
    }
    return Object.fromEntries(entries)
  }

  return contents === null || (isScalar(contents) && contents.value === null) ? {} : convert(contents)
}

const scalarOf = ({ value, source = '' }: Scalar): unknown =>
  typeof value === 'string' || typeof value === 'symbol' ? value : new Literal(value, source)

const nameOf = (key: unknown): string => (key instanceof Literal ? key.source : String(key ?? ''))

function offsetOf(document: Document, path: readonly PropertyKey[]): number {
  if (path.length === 0) return 0
  const parent = path.length === 1 ? document.contents : document.getIn(path.slice(0, -1), true)
  const node = isMap(parent)
    ? parent.items.find(({ key }) => isScalar(key) && keyText(key) === path.at(-1))?.key
    : document.getIn(path, true)
  return (isNode(node) ? node.range?.[0] : undefined) ?? offsetOf(document, path.slice(0, -1))
}
