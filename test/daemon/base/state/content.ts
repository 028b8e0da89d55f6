/** Returns version `n` of a test value: `n` followed by about 64 KiB derived from it, so a torn write is detectable. */
export function contentOf(n: number): Uint8Array {
  const bytes = Buffer.alloc(64 * 1024 + (n % 7) * 4096, n % 251)
  bytes.writeUInt32BE(n)
  return bytes
}
