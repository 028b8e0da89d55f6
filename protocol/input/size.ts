const SIZE = /^(\d{1,16}(?:\.\d{1,6})?)\s*(?:([kmgt])(i?))?(b?)$/i

/**
 * Parses a size into bytes. The suffixes `M`, `Mi` and `MiB` use powers of 1024, as in Docker and systemd, while `MB`
 * uses powers of 1000. Returns undefined for invalid input.
 */
export function parseSize(text: string): number | undefined {
  const [, count, prefix, binary, bytes] = SIZE.exec(text.trim()) ?? []
  const power = prefix === undefined ? 0 : 'kmgt'.indexOf(prefix.toLowerCase()) + 1
  const size = Math.round(Number(count) * (bytes && !binary ? 1000 : 1024) ** power)
  return Number.isSafeInteger(size) ? size : undefined
}

/** Returns an error hint if the text is an ambiguous size, and undefined otherwise. */
export function sizeAmbiguity(text: string): string | undefined {
  if (/\d,\d/.test(text)) return 'expected a size without a comma, such as 1.5G or 1500M'
  return /(bits?|bps)(\/s)?$/i.test(text) ? 'expected bytes, not bits: for 8 Mbit/s, write 1MB' : undefined
}
