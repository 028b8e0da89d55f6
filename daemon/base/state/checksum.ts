import { sha256 } from '../../../protocol/index.ts'

const MAGIC = 'fleetd '
const HEADER_BYTES = MAGIC.length + 64 + 1

// The checksum covers the file's name, to detect a file that was copied to another name, or `Web` being read as `web`
// on a case-insensitive file system.
const headerOf = (name: string, bytes: Uint8Array): string => `${MAGIC}${sha256(Buffer.from(`${name}\0`), bytes)}\n`

export const withChecksum = (name: string, bytes: Uint8Array): Buffer =>
  Buffer.concat([Buffer.from(headerOf(name, bytes)), bytes])

/** Verifies and strips a file's checksum header. Returns undefined if the checksum does not match. */
export function verified(name: string, content: Buffer): Uint8Array | undefined {
  const bytes = new Uint8Array(content.subarray(HEADER_BYTES))
  return content.subarray(0, HEADER_BYTES).toString('latin1') === headerOf(name, bytes) ? bytes : undefined
}
