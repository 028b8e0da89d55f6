import { FleetError } from '../errors.ts'
import { quote } from './warnings.ts'

export const MAX_ENTRIES = 1_000_000
/** Longer names and paths could not be unpacked (Linux: NAME_MAX, PATH_MAX). */
export const MAX_NAME_BYTES = 255
export const MAX_PATH_BYTES = 4_000

export interface FileEntry {
  readonly type: 'file'
  readonly path: string
  readonly mode: number
  readonly size: number
  readonly mtimeSeconds: number
  /** The content, or at most its first `limit` bytes. Each piece has memory of its own. */
  read(limit?: number): AsyncIterable<Uint8Array>
}

/** A file, directory or symbolic link of the source. `path` is relative, with no `.`, `..` or trailing slash. */
export type SourceEntry =
  | FileEntry
  | { readonly type: 'directory'; readonly path: string; readonly mode: number }
  | { readonly type: 'symlink'; readonly path: string; readonly target: string }

/** Whether other users are kept out: from reading a file, or from listing or entering a directory. */
export function isPrivate(type: 'file' | 'directory', mode: number): boolean {
  const needed = type === 'file' ? 0o004 : 0o005
  return (mode & needed) !== needed
}

/** Throws `refused` for a path that no host would unpack. `shown` is how the user knows it. */
export function assertPath(path: string, shown: string): void {
  const refuse = (why: string): never => {
    throw new FleetError('refused', `an image cannot hold ${quote(shown)}: ${why}; rename it or leave it out`)
  }
  // Decoding leaves this character in place of invalid bytes.
  if (path.includes('\ufffd') || path.includes('\0')) refuse('its name is not valid UTF-8')
  if (Buffer.byteLength(path) > MAX_PATH_BYTES) refuse(`its path is longer than ${MAX_PATH_BYTES} bytes`)
  if (path.split('/').some(name => Buffer.byteLength(name) > MAX_NAME_BYTES))
    refuse(`its name is longer than ${MAX_NAME_BYTES} bytes`)
}

export async function headOf(file: FileEntry, bytes: number): Promise<Buffer> {
  const pieces: Uint8Array[] = []
  for await (const piece of file.read(bytes)) pieces.push(piece)
  return Buffer.concat(pieces)
}
