/** A byte range that includes both ends, as in HTTP. */
export interface ByteRange {
  readonly start: number
  readonly end: number
}

/**
 * Parses a `Range` header for content of `size` bytes (RFC 9110, section 14). Returns `whole` if the header is absent,
 * malformed, in another unit or has several ranges, and `none` if it cannot be satisfied (status 416).
 */
export function parseRange(header: string | undefined, size: number): ByteRange | 'whole' | 'none' {
  const [, first, last] = /^bytes=\s*(\d{0,15})-(\d{0,15})\s*$/i.exec(header ?? '') ?? []
  if (first === undefined || last === undefined || (first === '' && last === '')) return 'whole'
  if (first === '') {
    const length = Math.min(Number(last), size)
    return length === 0 ? 'none' : { start: size - length, end: size - 1 }
  }
  const start = Number(first)
  if (last !== '' && Number(last) < start) return 'whole'
  if (start >= size) return 'none'
  return { start, end: last === '' ? size - 1 : Math.min(Number(last), size - 1) }
}

/**
 * Parses the `Content-Range` of an upload, which has no unit in the distribution-spec: `0-99`. Undefined if invalid.
 */
export function parseContentRange(header: string): ByteRange | undefined {
  const [, first, last] = /^(\d{1,15})-(\d{1,15})$/.exec(header) ?? []
  if (first === undefined || Number(last) < Number(first)) return undefined
  return { start: Number(first), end: Number(last) }
}

/** The `Range` header for an upload of `bytes` bytes so far. The spec requires `0-0` for an empty upload. */
export const uploadRange = (bytes: number): string => `0-${Math.max(0, bytes - 1)}`
