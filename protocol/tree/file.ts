import { type BigIntStats, closeSync, constants, fstatSync, openSync, readSync } from 'node:fs'
import { getSystemErrorMap } from 'node:util'
import { FleetError } from '../errors.ts'
import type { FileEntry } from './entry.ts'
import { quote } from './warnings.ts'

/** These flags keep `open` from blocking or following a link if the file was replaced after it was listed. */
const OPEN_FLAGS = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK

export const changed = (path: string, how = 'changed'): FleetError =>
  new FleetError(
    'conflict',
    `${quote(path)} ${how} while the image was being built; wait until nothing writes to it, then try again`,
  )

export function cannotRead(path: string, error: unknown): FleetError {
  if (error instanceof FleetError) return error
  const { errno, code, message } = error as NodeJS.ErrnoException
  const cause = getSystemErrorMap().get(errno ?? 0)?.[1] ?? message
  const remedy = code === 'EACCES' ? '; make it readable or leave it out' : ''
  return new FleetError('bad-input', `cannot read ${quote(path)}: ${cause}${remedy}`, { cause: error })
}

/** Builds the error for a path that was listed but has since been removed or cannot be read. */
export const lost = (path: string, error: unknown): FleetError =>
  (error as NodeJS.ErrnoException).code === 'ENOENT' ? changed(path, 'was removed') : cannotRead(path, error)

/** Returns a fingerprint of a file's metadata, which changes when the file is written to or replaced. */
export const stampOf = ({ ino, size, mode, mtimeNs, ctimeNs }: BigIntStats): string =>
  `${ino} ${size} ${mode} ${mtimeNs} ${ctimeNs}`

/**
 * Creates a tree entry named `path` for the regular file at `location`. Reading the entry throws `conflict` if the file
 * no longer matches `info`. `isSettled` says whether every later change to the file will show in its metadata.
 */
export function readFileEntry(
  location: string,
  path: string,
  info: BigIntStats,
  isSettled: (location: string, info: BigIntStats) => boolean = () => false,
): FileEntry & { readonly stamp: string } {
  const stamp = stampOf(info)
  return {
    type: 'file',
    path,
    mode: Number(info.mode),
    size: Number(info.size),
    mtimeSeconds: Math.floor(Number(info.mtimeMs) / 1000),
    stamp,
    version: isSettled(location, info) ? `${info.dev} ${stamp}` : undefined,
    read: (into, position) => readUnchanged(location, stamp, into, position),
  }
}

// Synchronous, because a round trip through the thread pool costs more than reading a small file.
function readUnchanged(location: string, stamp: string, into: Uint8Array, position: number): void {
  let file: number | undefined
  try {
    file = openSync(location, OPEN_FLAGS)
    for (let filled = 0; filled < into.byteLength;) {
      const bytes = readSync(file, into, filled, into.byteLength - filled, position + filled)
      if (bytes === 0) throw changed(location)
      filled += bytes
    }
    if (stampOf(fstatSync(file, { bigint: true })) !== stamp) throw changed(location)
  } catch (error) {
    throw lost(location, error)
  } finally {
    if (file !== undefined) closeSync(file)
  }
}
