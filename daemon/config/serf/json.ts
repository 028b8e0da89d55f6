import { readFileSync, statSync } from 'node:fs'
import { decodeText } from '../../../protocol/index.ts'

/** A JSON object from a file. */
export interface JsonFile {
  readonly values: Readonly<Record<string, unknown>>
  /** Returns the location of a top-level key, such as `serf.json:3`. */
  where(key: string): string
}

interface Token {
  readonly text: string
  readonly line: number
}

const MAX_FILE_BYTES = 1024 * 1024
/** Matches one token: a string (even if unterminated), a comment, text in non-JSON quotes, punctuation, or a word. */
const TOKEN =
  /"(?:[^"\\\n]|\\.)*"?|\/\*.*?\*\/|(?:\/\/|#)[^\n]*|['\u2018\u201c][^'\u2019\u201d\n]*['\u2019\u201d]|[{}[\],:]|[^ \t\n{}[\],:"]+/gs

/**
 * Reads a JSON object from a file. On failure, returns undefined and adds messages to `problems`. The messages never
 * quote the file's content.
 */
export function readJson(path: string, problems: string[]): JsonFile | undefined {
  const text = readText(path, problems)
  if (text === undefined) return undefined
  const tokens = tokenize(text)
  let values: unknown
  try {
    values = JSON.parse(text)
  } catch (error) {
    problems.push(...new Set(syntaxErrors(text, tokens, error as Error).map(problem => `${path}:${problem}`)))
    return undefined
  }
  if (!isObject(values)) {
    problems.push(`${path}:1: expected a JSON object, {"key": value}`)
    return undefined
  }
  const lines = keyLines(tokens)
  return { values, where: key => `${path}:${lines.get(key)}` }
}

export const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value)

/** Decodes UTF-8 or UTF-16, with or without a BOM, and normalizes line ends. */
function readText(path: string, problems: string[]): string | undefined {
  let bytes: Buffer
  try {
    const stats = statSync(path)
    if (stats.isCharacterDevice() || stats.size > MAX_FILE_BYTES) throw new Error('expected a file of at most 1 MiB')
    bytes = readFileSync(path)
  } catch (error) {
    problems.push(`cannot read ${path}: ${(error as Error).message}`)
    return undefined
  }
  const text = decodeText(bytes)
  const invalid = text.search(/[\0\ufffd]/)
  if (invalid < 0) return text
  problems.push(`${path}:${lineAt(text, invalid)}: the file is not UTF-8 or UTF-16 text; save it as UTF-8`)
  return undefined
}

const lineAt = (text: string, offset: number): number => text.slice(0, offset).split('\n').length

function tokenize(text: string): Token[] {
  let [line, offset] = [1, 0]
  return [...text.matchAll(TOKEN)].map(match => {
    line += text.slice(offset, match.index).split('\n').length - 1
    offset = match.index
    return { text: match[0], line }
  })
}

function keyLines(tokens: readonly Token[]): Map<string, number> {
  const lines = new Map<string, number>()
  let depth = 0
  for (const [at, { text, line }] of tokens.entries()) {
    if (text === '{') depth++
    else if (text === '}') depth--
    else if (depth === 1 && tokens[at + 1]?.text === ':') lines.set(JSON.parse(text) as string, line)
  }
  return lines
}

/** Lists syntax errors as `LINE: cause`. JSON.parse's own message covers only the first, and may quote secrets. */
function syntaxErrors(text: string, tokens: readonly Token[], error: Error): string[] {
  if (tokens.length === 0) return ['1: the file is empty; expected a JSON object, such as {}']
  const found = tokens.flatMap(({ text, line }, at) => {
    const mistake = mistakeIn(text, tokens[at + 1]?.text ?? '')
    return mistake === undefined ? [] : [`${line}: ${mistake}`]
  })
  if (found.length > 0) return found
  const offset = Number(/ at position (\d+)/.exec(error.message)?.[1] ?? text.length)
  return [
    `${lineAt(text, Math.min(offset, text.trimEnd().length))}: invalid JSON; check the brackets, commas and colons`,
  ]
}

function mistakeIn(token: string, next: string): string | undefined {
  if (token === ',' && /^[}\]]/.test(next)) return 'JSON does not allow a comma before a closing bracket'
  if (/^[,:]/.test(token) && /^[,:}\]]/.test(next)) return 'a value is missing'
  if (/^[{[,:]/.test(token)) return undefined
  if (/^(\/[/*]|#)/.test(token)) return 'JSON has no comments'
  if (/^['\u2018\u201c]/.test(token)) return 'JSON needs straight double quotes (")'
  if (/^[}\]]/.test(token) || isJson(token)) return next.startsWith('"') ? 'a comma or a colon is missing' : undefined
  if (/^"(?:[^"\\]|\\.)*"$/s.test(token)) return 'in a string, write a tab as \\t and a backslash as \\\\'
  if (token.startsWith('"')) return 'a string has no closing quote'
  if (/[\s\u200b]/.test(token)) return 'found an invisible character, such as a no-break space; use a plain space'
  return 'expected a string in double quotes, a number, true, false or null'
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text)
    return true
  } catch {
    return false
  }
}
