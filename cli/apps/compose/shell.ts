// Converts between Compose's argument lists and the command lines that fleetd passes to /bin/sh.

const PIECE = /([ \t\n]+)|'([^']*)'|"((?:[^"\\]|\\.)*)"|((?:[^ \t\n'"\\;&|<>]|\\.)+)/sy
/** Matches the placeholders that conversion inserts: a credential marker, or `${FLEET_GROUP}` in a DNS name. */
const VARIABLE = /(\0\d+\0|\$\{FLEET_GROUP\})/

const unescaped = (text: string): string =>
  text.replaceAll(/\\(.)/gs, (_, letter: string) => ({ n: '\n', t: '\t' })[letter] ?? letter)

/**
 * Splits a command line into words without expansion, as Compose does. `rest` is the unparsed remainder, from the first
 * unclosed quote, comment or shell operator.
 */
export function splitWords(line: string): { words: string[]; rest: string } {
  const words: string[] = []
  let isInWord = false
  let at = 0
  for (;;) {
    const [piece, blank, single, double, bare] = Object.assign(PIECE, { lastIndex: at }).exec(line) ?? []
    if (piece === undefined || (!isInWord && piece.startsWith('#'))) return { words, rest: line.slice(at) }
    if (blank === undefined) words.push((isInWord ? words.pop() : '') + (single ?? unescaped(double ?? bare ?? '')))
    isInWord = blank === undefined
    at += piece.length
  }
}

const quoted = (text: string): string => (/^[\w@%+=:,./-]*$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`)

/** Quotes and joins arguments into a shell command line, leaving placeholders unquoted. */
export const joinWords = (words: readonly string[]): string =>
  words
    .map(word => word.split(VARIABLE).map((part, at) => (at % 2 === 1 ? part : quoted(part))))
    .map(parts => parts.join('') || "''")
    .join(' ')

/** Rewrites the placeholders in a script as variable references that the shell expands, even within single quotes. */
export function expandInShell(script: string, nameOf: (marker: string) => string): string {
  let quote = ''
  return script
    .split(VARIABLE)
    .map((part, at) => {
      if (at % 2 === 0) {
        quote = openQuoteAfter(quote, part)
        return part
      }
      const reference = part.startsWith('$') ? part : `\${${nameOf(part)}}`
      return quote === '"' ? reference : `${quote}"${reference}"${quote}`
    })
    .join('')
}

function openQuoteAfter(before: string, text: string): string {
  let quote = before
  for (let at = 0; at < text.length; at++) {
    const letter = text[at]!
    if (letter === '\\' && quote !== "'") at += 1
    else if (letter === quote) quote = ''
    else if (quote === '' && `"'`.includes(letter)) quote = letter
  }
  return quote
}
