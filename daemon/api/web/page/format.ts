const UNITS = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
  ['s', 1_000],
] as const

/** Formats milliseconds in the largest unit that fits, such as `3 min`. Negative values count as zero. */
export function ageOf(milliseconds: number): string {
  for (const [unit, length] of UNITS) if (milliseconds >= length) return `${Math.floor(milliseconds / length)} ${unit}`
  return 'now'
}

/** Formats a time relative to `now`, such as `3 min ago` or `in 2 h`. */
export function whenOf(at: number, now: number): string {
  const age = ageOf(Math.abs(now - at))
  return age === 'now' ? age : at < now ? `${age} ago` : `in ${age}`
}

/** Processor use as a share of one core: `0.4 %`, `250 %`. */
export const coresOf = (cores: number): string => `${(cores * 100).toFixed(cores > 0 && cores < 0.1 ? 1 : 0)} %`

/** A release without its app's name: `v2` for `shop:v2`. */
export function releaseOf(app: string, { digest, version }: { digest: string; version: string | null }): string {
  if (version === null) return short(digest)
  return version.startsWith(`${app}:`) ? version.slice(app.length + 1) : version
}

/** Whether outside text may become a link. A wildcard domain names no page. */
export const isWebUrl = (text: string): boolean => /^https?:\/\/[^\s*]+$/i.test(text) && URL.canParse(text)

/** Bytes in binary units: `12.3 MiB`. */
export function bytesOf(bytes: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB']
  let at = 0
  let value = bytes
  while (value >= 1024 && at < units.length - 1) {
    value /= 1024
    at += 1
  }
  return `${at === 0 || value >= 100 ? Math.round(value) : value.toFixed(1)} ${units[at]}`
}

/** Abbreviates a digest or id for display. */
export const short = (text: string): string => text.slice(0, 12)

/** Abbreviates a node id to its last characters, because all ids start with the same prefix. */
export const shortId = (id: string): string => `…${id.slice(-8)}`

export const percent = (part: number, whole: number): string =>
  whole === 0 ? '0 %' : `${Math.floor((100 * part) / whole)} %`

/** Separates thousands with a narrow space: `5 000`. */
export const numberOf = (count: number): string => String(count).replaceAll(/\B(?=(\d{3})+$)/g, '\u202f')

export const plural = (count: number, one: string, many = `${one}s`): string =>
  `${numberOf(count)} ${count === 1 ? one : many}`

/** A multiaddr as people write it: `192.0.2.10:7946`, `[2001:db8::1]:7946`. */
export function addressOf(multiaddr: string): string {
  const [, kind, host, , port] = multiaddr.split('/')
  if (host === undefined || port === undefined) return multiaddr
  return kind === 'ip6' ? `[${host}]:${port}` : `${host}:${port}`
}

/** An event's payload as text, or its size if it is binary. */
export function payloadOf(base64url: string): string {
  if (base64url === '') return ''
  const bytes = Uint8Array.from(atob(base64url.replaceAll('-', '+').replaceAll('_', '/')), char => char.charCodeAt(0))
  try {
    const text = new TextDecoder('utf-8', { fatal: true }).decode(bytes)
    if (!/[\p{Cc}\p{Cf}]/u.test(text.replaceAll(/[\n\t]/g, ''))) return text
  } catch {
    // The payload is not valid UTF-8.
  }
  return `${bytes.length} bytes`
}

/** Formats a timestamp in local time: `2026-03-02 10:11:12`. */
export function stampOf(at: number): string {
  const local = new Date(at - new Date(at).getTimezoneOffset() * 60_000)
  return local.toISOString().slice(0, 19).replace('T', ' ')
}

/** Abbreviates signing keys to their first digits. */
export const keysOf = (by: string): string => by.replaceAll(/\b([0-9a-f]{12})[0-9a-f]{52}\b/g, '$1')

// biome-ignore lint/suspicious/noControlCharactersInRegex: this pattern matches control characters
const TERMINAL_STYLE = /\u001b\[[0-9;?]*[A-Za-z]|\r(?=\n|$)/g
const UNPRINTABLE = /(?![\n\t])[\p{Cc}\p{Bidi_Control}]/gu

/** A program's output as plain text: colours are dropped, and characters that would hide or reorder text are escaped. */
export const printable = (output: string): string =>
  output
    .replaceAll(TERMINAL_STYLE, '')
    .replaceAll(UNPRINTABLE, char => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`)
