import { existsSync } from 'node:fs'
import { mkdir, readdir, rm, unlink, writeFile } from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'
import { verified, withChecksum } from './checksum.ts'
import type { DamageLog } from './damage.ts'
import { diskError } from './disk-error.ts'
import { readIfThere, syncDirectory, writeDurably } from './durable.ts'

export const SPARE = 'spare'

/** Stores small files that no peer can restore. Paths are absolute. Calls for the same path must not overlap. */
export interface SparedFiles {
  /** Undefined if the file does not exist. */
  read(path: string): Promise<Buffer | undefined>
  /** Like `writeDurably`. */
  write(path: string, content: string | Uint8Array): Promise<void>
  remove(path: string): Promise<void>
  /** Sets aside and reports a file with invalid content. Without a damage log, leaves the file and returns false. */
  discard(path: string): Promise<boolean>
}

/** Files without spare copies, for use outside an open data directory. */
export const PLAIN_FILES: SparedFiles = {
  read: readIfThere,
  write: writeDurably,
  remove: path => rm(path, { force: true }),
  discard: async () => false,
}

/**
 * Keeps a checksummed copy of each file in `spare/`. The copy is deleted, and the deletion synced, before the file
 * changes, so an existing copy is never out of date. A file that differs from its copy is therefore damaged.
 */
export interface Spares extends SparedFiles {
  /** Creates the spare copy of a verified file, unless one exists. */
  keep(path: string, content: Uint8Array): Promise<void>
  /**
   * Overwrites a file with its spare copy if the two differ. Returns the copy's content, or undefined if there is no
   * copy.
   */
  restore(path: string): Promise<Buffer | undefined>
  /**
   * Restores every damaged file from its spare copy. Set `reportBadCopies` only after a clean stop, as a crash may
   * leave spare copies partly written.
   */
  restoreAll(reportBadCopies: boolean): Promise<void>
  /** Whether the file has a copy with this content. */
  matches(path: string, content: Uint8Array): Promise<boolean>
  clear(): Promise<void>
}

export function createSpares(root: string, damage: DamageLog): Spares {
  const folder = join(root, SPARE)
  const nameOf = (path: string): string => relative(root, path).replaceAll('/', '+')
  const copyOf = (path: string): string => join(folder, nameOf(path))

  async function readCopy(path: string): Promise<Buffer | undefined> {
    const content = await readIfThere(copyOf(path))
    const bytes = content && verified(nameOf(path), content)
    return bytes && Buffer.from(bytes)
  }

  /** Writes a spare copy, best effort and without fsync. A missing or partial copy is recreated at the next start. */
  async function keep(path: string, content: Uint8Array): Promise<void> {
    try {
      await mkdir(folder, { recursive: true, mode: 0o700 })
      await writeFile(copyOf(path), withChecksum(nameOf(path), content), { mode: 0o600, flag: 'wx' })
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EEXIST') await unlink(copyOf(path)).catch(() => undefined)
    }
  }

  async function dropCopy(path: string): Promise<void> {
    try {
      await unlink(copyOf(path))
      await syncDirectory(folder)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw diskError(error, copyOf(path))
    }
  }

  async function restore(path: string): Promise<Buffer | undefined> {
    const copy = await readCopy(path)
    if (copy === undefined) return undefined
    const content = await readIfThere(path)
    if (content?.equals(copy) === true) return copy
    if (content === undefined) await damage.note(path, 'missing', { restored: true })
    else await damage.setAside(path, { restored: true, leave: true })
    await writeDurably(path, copy)
    return copy
  }

  return {
    keep,
    restore,
    async read(path) {
      const content = await readIfThere(path)
      if (content !== undefined) await keep(path, content)
      return content
    },
    async write(path, content) {
      await dropCopy(path)
      await writeDurably(path, content)
      await keep(path, Buffer.from(content))
    },
    async remove(path) {
      await dropCopy(path)
      await rm(path, { force: true })
    },
    async discard(path) {
      await dropCopy(path)
      await damage.setAside(path)
      return true
    },
    async restoreAll(reportBadCopies) {
      for (const name of await readdir(folder).catch(() => [])) {
        const path = join(root, name.replaceAll('+', '/'))
        // Do not restore a file whose directory is gone: that layer will be reinstalled.
        const isWanted = existsSync(dirname(path))
        if (isWanted && (await restore(path)) !== undefined) continue
        if (isWanted && reportBadCopies) await damage.setAside(join(folder, name))
        await rm(join(folder, name), { force: true, recursive: true })
      }
    },
    matches: async (path, content) => (await readCopy(path))?.equals(content) === true,
    async clear() {
      await rm(folder, { force: true, recursive: true })
      await syncDirectory(root)
    },
  }
}
