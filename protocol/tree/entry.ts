import { FleetError } from '../errors.ts'
import { quote } from './warnings.ts'

export const MAX_ENTRIES = 1_000_000
/** The maximum lengths of a file name and a path. Linux could not unpack longer ones (NAME_MAX, PATH_MAX). */
export const MAX_NAME_BYTES = 255
export const MAX_PATH_BYTES = 4_000

export interface FileEntry {
  readonly type: 'file'
  readonly path: string
  readonly mode: number
  readonly size: number
  readonly mtimeSeconds: number
  /** A build cache key: equal versions imply equal content. Absent if a change to the file could go unnoticed. */
  readonly version?: string | undefined
  /** Fills `into` with the content from `position` on. */
  read(into: Uint8Array, position: number): void
}

/** A file, directory or symbolic link of the source. `path` is relative, with no `.`, `..` or trailing slash. */
export type SourceEntry =
  | FileEntry
  | { readonly type: 'directory'; readonly path: string; readonly mode: number }
  | { readonly type: 'symlink'; readonly path: string; readonly target: string }

/** Whether the mode prevents other users from reading a file, or from listing or entering a directory. */
export function isPrivate(type: 'file' | 'directory', mode: number): boolean {
  const needed = type === 'file' ? 0o004 : 0o005
  return (mode & needed) !== needed
}

/** Throws `refused` for a path that no host would unpack. `shown` is the path to print in the error. */
export function assertPath(path: string, shown: string): void {
  const refuse = (why: string): never => {
    throw new FleetError('refused', `an image cannot hold ${quote(shown)}: ${why}; rename it or leave it out`)
  }
  // UTF-8 decoding replaces invalid bytes with U+FFFD.
  if (path.includes('\ufffd') || path.includes('\0')) refuse('its name is not valid UTF-8')
  const bytes = Buffer.byteLength(path)
  if (bytes > MAX_PATH_BYTES) refuse(`its path is longer than ${MAX_PATH_BYTES} bytes`)
  if (bytes > MAX_NAME_BYTES && path.split('/').some(name => Buffer.byteLength(name) > MAX_NAME_BYTES))
    refuse(`its name is longer than ${MAX_NAME_BYTES} bytes`)
}

export function headOf(file: FileEntry, bytes: number): Buffer {
  const head = Buffer.allocUnsafe(Math.min(bytes, file.size))
  file.read(head, 0)
  return head
}
