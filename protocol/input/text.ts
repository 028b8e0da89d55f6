/**
 * Decodes a text file as editors and shells save it: UTF-8 or UTF-16, with or without a byte order mark, with any line
 * ending. Invalid bytes become U+FFFD.
 */
export function decodeText(bytes: Uint8Array): string {
  const [first, second] = bytes
  const isLittleEndian = (first === 0xff && second === 0xfe) || (first !== 0 && second === 0)
  const isBigEndian = (first === 0xfe && second === 0xff) || (first === 0 && second !== 0)
  const encoding = isLittleEndian ? 'utf-16le' : isBigEndian ? 'utf-16be' : 'utf-8'
  return new TextDecoder(encoding).decode(bytes).replaceAll(/\r\n?/g, '\n')
}

/** Returns undefined if the text is not JSON. The parser's error is dropped, because it quotes the text. */
export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

/** Parses `true`, `yes`, `on`, `1` and their opposites, ignoring case. Returns undefined for other text. */
export function parseBoolean(text: string): boolean | undefined {
  if (/^(true|yes|on|1)$/i.test(text.trim())) return true
  return /^(false|no|off|0)$/i.test(text.trim()) ? false : undefined
}

/**
 * Returns an error message suffix that names the value's first non-ASCII character, since it may be hard to spot.
 * Returns '' if there is none.
 */
export function characterHint(value: unknown): string {
  const [character] = (typeof value === 'string' && /[^\0-\x7f]/u.exec(value)) || []
  if (character === undefined) return ''
  if (character === '\u00a0') return '; replace the no-break space (U+00A0) with an ordinary space'
  const code = `U+${character.codePointAt(0)!.toString(16).toUpperCase().padStart(4, '0')}`
  return `; ${/[\p{L}\p{P}]/u.test(character) ? `${character} (${code})` : code} is not an ASCII character`
}
