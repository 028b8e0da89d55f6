import { readFile } from 'node:fs/promises'
import { type Document, isMap, isNode, isScalar, LineCounter, parseDocument, type YAMLError } from 'yaml'
import type * as z from 'zod'
import { FleetError } from '../../protocol/errors.ts'
import { nearest } from '../../protocol/nearest.ts'

const MAX_PROBLEMS = 20

/** A YAML file that has been parsed but not validated. */
export interface YamlFile {
  readonly document: Document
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
  const lines = new LineCounter()
  const text = decodeText(file, bytes)
  const document = parseDocument(text, { lineCounter: lines, merge: true })
  const at = (offset: number): string => `${file}:${lines.linePos(offset).line}`
  const [broken] = document.errors
  if (broken !== undefined) {
    throw new FleetError('bad-input', `${at(broken.pos[0])}: not valid YAML: ${causeOf(broken, text)}`)
  }
  return {
    document,
    placeOf: path => at(offsetOf(document, path)),
    check(schema, value = plainValue(document, file)) {
      const checked = schema.safeParse(value, { error: describe })
      if (checked.success) return checked.data
      const problems = checked.error.issues
        .flatMap(problemsOf)
        .map(({ path, text }) => ({ offset: offsetOf(document, path), text }))
        .sort((a, b) => a.offset - b.offset)
        .slice(0, MAX_PROBLEMS)
        .map(({ offset, text }) => `${at(offset)}: ${text}`)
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

/** Throws `bad-input` for an alias without an anchor, which is how YAML reads an unquoted `*.map`. */
export function plainValue(document: Document, file: string): unknown {
  try {
    return document.toJS() ?? {}
  } catch (error) {
    throw new FleetError(
      'bad-input',
      `${file}: not valid YAML: ${(error as Error).message}; put a value that starts with * in quotes`,
    )
  }
}

function causeOf({ code, message, pos }: YAMLError, text: string): string {
  if (code === 'TAB_AS_INDENT') return 'indent with spaces, not tabs'
  const line = text.slice(text.lastIndexOf('\n', pos[0]) + 1).split('\n', 1)[0]!
  if (line.startsWith('```')) return 'remove the Markdown code fence (```)'
  if (line.includes('\u00a0')) return 'replace the no-break space (U+00A0) with an ordinary space'
  if (text.startsWith('${', pos[0] - 1)) return 'inside { } or [ ], put a value with ${...} in quotes'
  return message.split('\n')[0]!.replace(/ at line \d+, column \d+:$/, '')
}

/** UTF-8, or UTF-16 with a byte order mark as PowerShell writes it. */
function decodeText(file: string, bytes: Buffer): string {
  const mark = bytes.subarray(0, 2).toString('hex')
  const encoding = mark === 'fffe' ? 'utf-16le' : mark === 'feff' ? 'utf-16be' : 'utf-8'
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes).replaceAll(/\r\n?/g, '\n')
  } catch {
    throw new FleetError('bad-input', `${file}: it is not UTF-8; save it with that encoding`)
  }
}

/** For an unknown key, the message is the list of known ones, which only the error map can see. */
const describe: z.core.$ZodErrorMap = issue => {
  if (issue.code === 'unrecognized_keys') return Object.keys((issue.inst as z.ZodObject).shape).join(', ')
  return issue.code === 'invalid_type' && issue.input === undefined ? 'it is required' : undefined
}

function problemsOf(issue: z.core.$ZodIssue): { path: PropertyKey[]; text: string }[] {
  if (issue.code !== 'unrecognized_keys') {
    const message = issue.code === 'invalid_key' ? (issue.issues[0]?.message ?? issue.message) : issue.message
    return [{ path: issue.path, text: issue.path.length === 0 ? message : `${issue.path.join('.')}: ${message}` }]
  }
  return issue.keys.map(key => {
    const path = [...issue.path, key]
    const meant = nearest(key, issue.message.split(', '))
    return {
      path,
      text: `unknown key ${path.join('.')}; ${meant === undefined ? `known are ${issue.message}` : `did you mean ${meant}?`}`,
    }
  })
}

/** The offset of the key at `path` or, if it is missing, of its nearest ancestor. */
function offsetOf(document: Document, path: readonly PropertyKey[]): number {
  if (path.length === 0) return 0
  const parent = path.length === 1 ? document.contents : document.getIn(path.slice(0, -1), true)
  const node = isMap(parent)
    ? parent.items.find(({ key }) => isScalar(key) && String(key.value) === path.at(-1))?.key
    : document.getIn(path, true)
  return (isNode(node) ? node.range?.[0] : undefined) ?? offsetOf(document, path.slice(0, -1))
}
