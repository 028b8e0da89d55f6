const SIZE = /^(\d{1,16}(?:\.\d{1,6})?)\s*(?:([kmgt])(i?))?(b?)$/i

/**
 * Parses a size into bytes. The suffixes `M`, `Mi` and `MiB` use powers of 1024, as in Docker and systemd, while `MB`
 * uses powers of 1000. Returns undefined for invalid input.
 */
export function parseSize(text: string): number | undefined {
  const [, count, prefix, binary, bytes] = SIZE.exec(text.trim()) ?? []
  const power = prefix === undefined ? 0 : 'kmgt'.indexOf(prefix.toLowerCase()) + 1
  const total = Math.round(Number(count) * (bytes && !binary ? 1000 : 1024) ** power)
  return Number.isSafeInteger(total) ? total : undefined
}

/** Returns an error hint if the text is an ambiguous size, and undefined otherwise. */
export function sizeAmbiguity(text: string): string | undefined {
  if (/\d,\d/.test(text)) return 'expected a size without a comma, such as 1.5G or 1500M'
  return /(bits?|bps)(\/s)?$/i.test(text) ? 'expected bytes, not bits: for 8 Mbit/s, write 1MB' : undefined
}

/** Formats a number of bytes for people. */
export function size(bytes: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB']
  let value = bytes
  let unit = 0
  while (value >= 1024 && unit < units.length - 1) {
    value /= 1024
    unit += 1
  }
  return `${unit === 0 || value >= 100 ? Math.round(value) : value.toFixed(1)} ${units[unit]}`
}
