/** Color and cursor sequences, and short title and link sequences (ECMA-48, 5.4 and 5.6). */
// biome-ignore lint/suspicious/noControlCharactersInRegex: this pattern matches control characters
const SEQUENCE = /\x1b\[[0-?]{0,64}[ -/]{0,4}[@-~]|\x1b\][^\x07\x1b]{0,2048}(?:\x07|\x1b\\)/g
/** Control characters but the tab, and those that reverse or break a line. */
const CONTROL = /[^\P{Cc}\t]|[\u2028\u2029\u202a-\u202e\u2066-\u2069]/gu

function escaped(character: string): string {
  const code = character.charCodeAt(0)
  if (character === '\r') return '\\r'
  return code < 0x80 ? `\\x${code.toString(16).padStart(2, '0')}` : unicodeEscape(character)
}

const unicodeEscape = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`

/** A program's line as text that cannot steer a terminal: sequences are dropped, other controls spelled out. */
export const printable = (line: string): string => line.replaceAll(SEQUENCE, '').replaceAll(CONTROL, escaped)

/** JSON.stringify leaves C1 controls and bidirectional marks as they are, and terminals obey those too. */
export const printableJson = (value: unknown): string => JSON.stringify(value).replaceAll(CONTROL, unicodeEscape)
