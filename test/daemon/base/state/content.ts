/** Version n of a value: its number and 64 KiB derived from it, so that a torn write is detectable. */
export function contentOf(n: number): Uint8Array {
  const bytes = Buffer.alloc(64 * 1024 + (n % 7) * 4096, n % 251)
  bytes.writeUInt32BE(n)
  return bytes
}
