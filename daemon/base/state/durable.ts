import { open, readFile, rename, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import { exclusively } from '../serial-queue.ts'
import { diskError } from './disk-error.ts'

/**
 * Replaces a file atomically and syncs it. A crash leaves either the old or the new content, never a mix. Once this
 * resolves, the new content is durable. Writes to one path run in the order of the calls. Throws `no-space`, with the
 * old content intact, or `unavailable`.
 */
export function writeDurably(path: string, content: string | Uint8Array, mode = 0o600): Promise<void> {
  const temporary = `${path}${TEMPORARY_SUFFIX}`
  return exclusively(temporary, () => replaceThrough(temporary, path, content, mode))
}

async function replaceThrough(
  temporary: string,
  path: string,
  content: string | Uint8Array,
  mode: number,
): Promise<void> {
  try {
    const file = await open(temporary, 'w', mode)
    try {
      await file.writeFile(content)
      await file.sync()
    } finally {
      await file.close()
    }
    await rename(temporary, path)
    await syncDirectory(dirname(path))
  } catch (error) {
    // Remove the temporary file to free its space. This is safe, because the write was never acknowledged.
    await rm(temporary, { force: true }).catch(() => undefined)
    throw diskError(error, path)
  }
}

/**
 * The suffix of temporary files, which a crash may leave incomplete. It cannot clash with a group or layer name,
 * because those cannot contain `~`.
 */
export const TEMPORARY_SUFFIX = '~new'

/** Syncs a directory, which is needed to make a rename in it durable (fsync(2)). */
export async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path, 'r')
  try {
    await directory.sync()
  } finally {
    await directory.close()
  }
}

/**
 * Reads a file, or returns undefined if it is missing. On EIO it returns an empty buffer, which callers treat as a
 * damaged file.
 */
export async function readIfThere(path: string): Promise<Buffer | undefined> {
  try {
    return await readFile(path)
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOENT') return undefined
    if (code === 'EIO') return Buffer.alloc(0)
    throw diskError(error, path)
  }
}

/** Resolves to undefined if the file system call fails because its path does not exist. */
export const unlessMissing = <T>(call: Promise<T>): Promise<T | undefined> =>
  call.catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return undefined
    throw error
  })
