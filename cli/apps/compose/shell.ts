// Converts between command lines and lists of arguments.

const BLANK = ' \t\n\r'
const OPERATOR = ';&|<>'
const ESCAPES: Readonly<Record<string, string>> = { n: '\n', t: '\t' }
const CLOSING: Readonly<Record<string, string>> = { '`': '`', '(': ')' }

export interface Words {
  readonly words: string[]
  /** The shell operator at which the line was cut off, if any. */
  readonly operator?: string
}

/**
 * Splits a command line into words as Compose does: with a shell's quotes, but with no expansion, and only up to the
 * first operator. Returns undefined if a quote or a bracket is unmatched.
 */
export function splitWords(line: string): Words | undefined {
  const words: string[] = []
  let word: string | undefined
  const ended = (): string[] => (word === undefined ? words : [...words, word])
  for (let at = 0; at < line.length; at++) {
    const letter = line[at]!
    if (BLANK.includes(letter)) {
      if (word !== undefined) words.push(word)
      word = undefined
    } else if (letter === '#' && word === undefined) {
      at = line.includes('\n', at) ? line.indexOf('\n', at) : line.length
    } else if (OPERATOR.includes(letter)) {
      // The 2 of `2>file` belongs to the operator.
      return { words: letter === '>' && /^\d/.test(word ?? '') ? words : ended(), operator: letter }
    } else {
      const piece = pieceAt(line, at)
      if (piece === undefined) return undefined
      word = (word ?? '') + piece.text
      at = piece.last
    }
  }
  return { words: ended() }
}

/** Reads one character, escape, quoted string or command substitution. */
function pieceAt(line: string, start: number): { text: string; last: number } | undefined {
  const first = line[start]!
  const escaped = (at: number): string => ESCAPES[line[at]!] ?? line[at]!
  if (first === '\\') return start + 1 < line.length ? { text: escaped(start + 1), last: start + 1 } : undefined
  if (first === ')' || (first === '(' && line[start - 1] !== '$')) return undefined
  if (first === "'" || Object.hasOwn(CLOSING, first)) {
    const last = line.indexOf(CLOSING[first] ?? first, start + 1)
    if (last === -1) return undefined
    return { text: first === "'" ? line.slice(start + 1, last) : line.slice(start, last + 1), last }
  }
  if (first !== '"') return { text: first, last: start }
  let text = ''
  for (let at = start + 1; at < line.length; at++) {
    if (line[at] === '"') return { text, last: at }
    text += line[at] === '\\' ? escaped(++at) : line[at]
  }
  return undefined
}

const quoted = (text: string): string => (/^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`)

/** Quotes and joins arguments into a shell command line. */
export const joinWords = (words: readonly string[]): string => words.map(quoted).join(' ')
