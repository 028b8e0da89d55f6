import { constants, type Stats } from 'node:fs'
import { open } from 'node:fs/promises'
import { getSystemErrorMap } from 'node:util'
import { FleetError } from '../errors.ts'
import type { FileEntry } from './entry.ts'
import { quote } from './warnings.ts'

const PIECE_BYTES = 256 * 1024
/** Opening must not block or follow a link if the file was replaced after it was listed. */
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

/** The error for a path that was there when its directory was listed. */
export const lost = (path: string, error: unknown): FleetError =>
  (error as NodeJS.ErrnoException).code === 'ENOENT' ? changed(path, 'was removed') : cannotRead(path, error)

/** Differs whenever a file was written to or replaced. */
export const stampOf = ({ ino, size, mode, mtimeMs, ctimeMs }: Stats): string =>
  `${ino} ${size} ${mode} ${mtimeMs} ${ctimeMs}`

/** The regular file at `location`, as the entry `path`. Reading throws `conflict` once it differs from `info`. */
export function readFileEntry(location: string, path: string, info: Stats): FileEntry {
  const { mode, size } = info
  const stamp = stampOf(info)
  return {
    type: 'file',
    path,
    mode,
    size,
    mtimeSeconds: Math.floor(info.mtimeMs / 1000),
    read: (limit = size) => readUnchanged(location, Math.min(limit, size), stamp),
  }
}

async function* readUnchanged(location: string, length: number, stamp: string): AsyncGenerator<Uint8Array> {
  const file = await open(location, OPEN_FLAGS).catch(error => Promise.reject(lost(location, error)))
  try {
    for (let left = length; left > 0; ) {
      const piece = Buffer.allocUnsafe(Math.min(left, PIECE_BYTES))
      const { bytesRead } = await file.read(piece).catch(error => Promise.reject(cannotRead(location, error)))
      if (bytesRead === 0) throw changed(location)
      left -= bytesRead
      yield piece.subarray(0, bytesRead)
    }
    if (stampOf(await file.stat()) !== stamp) throw changed(location)
  } finally {
    await file.close()
  }
}
