import stringWidth from 'fast-string-width'
import { wrapAnsi } from 'fast-wrap-ansi'

/** A text's width in terminal columns: some characters take two, and escape sequences take none. */
export const widthOf = stringWidth

/** Extra indentation of a wrapped line's continuation. */
const HANGING_INDENT = 2
/** A no-break space, which stands in for a space while text is wrapped. */
const NO_BREAK_SPACE = '\u00a0'

/** How to treat a word that is wider than the terminal: leave it whole or split it. */
type Words = 'whole' | 'hard'

/** Protects a command from wrapping, so that it can be copied from the terminal as one line. */
export const unbroken = (command: string): string => command.replaceAll(' ', NO_BREAK_SPACE)

/** Restores the spaces that `unbroken` replaced. */
export const rejoined = (text: string): string => text.replaceAll(NO_BREAK_SPACE, ' ')

/** Wraps `text` after `prefix`, and indents the following lines to align with the first. */
export function block(prefix: string, text: string, width: number | undefined, words: Words = 'whole'): string {
  if (width === undefined) return prefix + text
  const indent = widthOf(prefix)
  const [first = '', ...others] = wrapped(text, width - indent, words)
  return [prefix + first, ...others.map(line => ' '.repeat(indent) + line)].join('\n')
}

/** Wraps each line that is wider than the terminal at word boundaries. */
export function fitted(text: string, width: number | undefined, words: Words = 'whole'): string {
  if (width === undefined) return rejoined(text)
  const lines = text.split('\n').map(line => (widthOf(line) <= width ? line : brokenLine(line, width, words)))
  return rejoined(lines.join('\n'))
}

const wrapped = (text: string, width: number, words: Words): string[] =>
  wrapAnsi(text, Math.max(1, width), { hard: words === 'hard' }).split('\n')

function brokenLine(line: string, width: number, words: Words): string {
  const lead = /^ */.exec(line)![0]
  const [first = '', ...others] = wrapped(line.slice(lead.length), width - lead.length - HANGING_INDENT, words)
  return [lead + first, ...others.map(other => lead + ' '.repeat(HANGING_INDENT) + other)].join('\n')
}

/** Truncates `text` to `width` columns, ending in an ellipsis. */
export function cut(text: string, width: number): string {
  if (widthOf(text) <= width) return text
  let kept = ''
  for (const character of text) {
    if (widthOf(kept + character) >= width) break
    kept += character
  }
  return `${kept}…`
}
