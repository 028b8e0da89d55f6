import { type Document, isMap, isNode, isScalar, LineCounter, parseDocument, visit, type YAMLError } from 'yaml'
import { FleetError } from '../errors.ts'
import { Literal } from '../settings/coerce.ts'
import { decodeText } from './text.ts'

const MAX_PROBLEMS = 20

export interface ParsedYaml {
  /** The content, with a `Literal` for each scalar that is not text. Pass it to `coerce`. */
  readonly content: unknown
  /** The line of the key at `path` or, if it is missing, of its nearest ancestor. */
  lineOf(path: readonly PropertyKey[]): number
}

type Problem = readonly [offset: number, cause: string]

/** Parses the bytes of `file`. Throws `bad-input` with the line and cause; `detail.more` lists further problems. */
export function parseYaml(file: string, bytes: Uint8Array): ParsedYaml {
  const text = decodeText(bytes)
  const lines = new LineCounter()
  const document = parseDocument(text, { lineCounter: lines, merge: true, prettyErrors: false })
  // An empty document reports line 0.
  const lineAt = (offset: number): number => Math.max(1, lines.linePos(offset).line)
  const problems = document.errors.length > 0 ? syntaxProblems(document.errors, text) : valueProblems(document)
  const [first, ...more] = new Set(problems.map(([offset, cause]) => `${file}:${lineAt(offset)}: ${cause}`))
  if (first !== undefined)
    throw new FleetError('bad-input', first, more.length > 0 ? { detail: { more: more.slice(0, MAX_PROBLEMS) } } : {})
  return { content: contentOf(file, document), lineOf: path => lineAt(offsetOf(document, path)) }
}

/** Most errors after the first are its consequences. Tabs and duplicate keys are not. */
const syntaxProblems = (errors: readonly YAMLError[], text: string): Problem[] =>
  errors
    .filter(({ code }, at) => at === 0 || (code === errors[0]!.code && /^(TAB_AS_INDENT|DUPLICATE_KEY)$/.test(code)))
    .map(error => [error.pos[0], `not valid YAML: ${causeOf(error, text)}`])

function causeOf({ code, message, pos }: YAMLError, text: string): string {
  if (code === 'TAB_AS_INDENT') return 'indent with spaces, not tabs'
  if (code === 'MULTIPLE_DOCS') return 'the file holds several documents; remove the "---" between them'
  const line = text.slice(text.lastIndexOf('\n', pos[0]) + 1).split('\n', 1)[0]!
  if (line.startsWith('```')) return 'remove the Markdown code fence (```)'
  if (line.includes('\u00a0')) return 'replace the no-break space (U+00A0) with an ordinary space'
  if (text.startsWith('${', pos[0] - 1)) return 'inside { } or [ ], put a value with ${...} in quotes'
  return message.split('\n')[0]!
}

/** Bytes in another encoding do no harm in a comment, so only keys and values are checked. */
function valueProblems(document: Document): Problem[] {
  const problems: Problem[] = []
  visit(document, {
    Scalar(_, { value, range }) {
      if (typeof value === 'string' && value.includes('\ufffd'))
        problems.push([range?.[0] ?? 0, 'it is not UTF-8; save the file with that encoding'])
    },
    Alias(_, alias) {
      if (alias.resolve(document) !== undefined) return
      const cause = `unknown alias *${alias.source}: there is no anchor &${alias.source} above it`
      problems.push([alias.range?.[0] ?? 0, `${cause}; put a value that starts with * in quotes`])
    },
  })
  return problems
}

function contentOf(file: string, document: Document): unknown {
  if (document.contents === null || (isScalar(document.contents) && document.contents.value === null)) return {}
  visit(document, {
    Scalar(role, scalar) {
      if (role !== 'key' && typeof scalar.value !== 'string')
        scalar.value = new Literal(scalar.value, scalar.source ?? '')
    },
  })
  try {
    return document.toJS({ maxAliasCount: 100 })
  } catch (cause) {
    throw new FleetError('bad-input', `${file}: not valid YAML: ${(cause as Error).message}`, { cause })
  }
}

function offsetOf(document: Document, path: readonly PropertyKey[]): number {
  if (path.length === 0) return 0
  const parent = path.length === 1 ? document.contents : document.getIn(path.slice(0, -1), true)
  const node = isMap(parent)
    ? parent.items.find(({ key }) => isScalar(key) && String(key.value) === path.at(-1))?.key
    : document.getIn(path, true)
  return (isNode(node) ? node.range?.[0] : undefined) ?? offsetOf(document, path.slice(0, -1))
}
