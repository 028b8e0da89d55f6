import { mkdir, readdir, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { FleetError } from '../../../protocol/index.ts'
import { verified, withChecksum } from './checksum.ts'
import type { DamageLog } from './damage.ts'
import { diskError } from './disk-error.ts'
import { readIfThere, syncDirectory, TEMPORARY_SUFFIX } from './durable.ts'
import { PLAIN_FILES, type Spares } from './spares.ts'

/**
 * Small named values (`fleet`, `ledger/web`), each in its own checksummed file. Writes resolve once they are synced to
 * disk, and writes to one name run in the order of the calls.
 */
export interface Files {
  /**
   * Reads a file, or returns undefined if it is missing. A damaged file is restored from its spare copy. If there is no
   * copy, the file is set aside and treated as missing, except for `fleet`, `handovers` and `ledger/*`, which throw
   * `corrupt`.
   */
  readFile(name: string): Promise<Uint8Array | undefined>
  /** Verifies a file as `readFile` does, and creates its spare copy if that is missing. */
  check(name: string): Promise<void>
  /** Replaces a file atomically. If the disk is full, throws `no-space` and leaves the old content intact. */
  writeDurably(name: string, bytes: Uint8Array): Promise<void>
  remove(name: string): Promise<void>
  /** Returns the sorted file names in a folder such as `ledger` ('' for the top level), without the folder prefix. */
  names(folder: string): Promise<string[]>
  /** Waits for pending writes and refuses later ones. Idempotent. */
  close(): Promise<void>
}

const PART = '[A-Za-z0-9][A-Za-z0-9._-]*'
const NAME = new RegExp(`^(?:${PART}/)?${PART}$`)
/**
 * Files that get no spare copy, because peers can restore them, or because they change often and matter little. A
 * voter's state (`ledger/`) may only be restored from the other voters.
 */
const UNSPARED = /^(documents\/|ledger\/|(roll|devices|time|handlers|promises)$)/
/**
 * Files whose damage is an error. Treating them as missing could create a second fleet or ledger, or let a voter forget
 * its Paxos promises.
 */
const NEVER_ABSENT = /^(fleet$|handovers$|ledger\/)/

/** Creates the folders if needed, and removes temporary files that a crash left behind. */
export async function openFiles(
  root: string,
  folders: readonly string[],
  spares: Spares,
  damage: DamageLog,
): Promise<Files> {
  const pending = new Map<string, Promise<unknown>>()
  let closed = false

  for (const folder of [root, ...folders.map(name => join(root, name))]) {
    try {
      await mkdir(folder, { recursive: true, mode: 0o700 })
      for (const name of await readdir(folder)) if (name.endsWith(TEMPORARY_SUFFIX)) await rm(join(folder, name))
      await syncDirectory(dirname(folder))
    } catch (error) {
      throw diskError(error, folder)
    }
  }

  const pathOf = (name: string): string => {
    if (!NAME.test(name)) throw new FleetError('internal', `internal error: invalid state file name: ${name}`)
    return join(root, name)
  }

  const serialized = <T>(name: string, change: (path: string) => Promise<T>): Promise<T> => {
    const path = pathOf(name)
    if (closed) return Promise.reject(new FleetError('unavailable', `cannot write ${path}: the daemon is stopping`))
    const mine = (pending.get(name) ?? Promise.resolve()).catch(() => undefined).then(() => change(path))
    pending.set(name, mine)
    const done = (): void => {
      if (pending.get(name) === mine) pending.delete(name)
    }
    mine.then(done, done)
    return mine
  }

  const filesFor = (name: string) => (UNSPARED.test(name) ? PLAIN_FILES : spares)

  const heal = async (name: string, path: string): Promise<Uint8Array | undefined> => {
    // Read the file again, because a write may have replaced it since the damage was found.
    const content = (await spares.restore(path)) ?? (await readIfThere(path))
    const bytes = content && verified(name, content)
    if (content === undefined || bytes !== undefined) return bytes
    const leave = NEVER_ABSENT.test(name)
    if (!leave || !damage.hasLost(`state/${name}`)) await damage.setAside(path, { leave })
    if (leave) throw damagedFileError(name, path)
    return undefined
  }

  return {
    async readFile(name) {
      const content = await readIfThere(pathOf(name))
      return content && (verified(name, content) ?? serialized(name, path => heal(name, path)))
    },
    check: name =>
      serialized(name, async path => {
        const content = await readIfThere(path)
        if (content === undefined) return
        if (verified(name, content) === undefined) await heal(name, path)
        else if (!UNSPARED.test(name)) await spares.keep(path, content)
      }),
    writeDurably: (name, bytes) => serialized(name, path => filesFor(name).write(path, withChecksum(name, bytes))),
    remove: name =>
      serialized(name, async path => {
        try {
          await filesFor(name).remove(path)
          await syncDirectory(dirname(path))
        } catch (error) {
          throw diskError(error, path)
        }
      }),
    async names(folder) {
      const found = await readdir(join(root, folder)).catch((error: unknown) => {
        throw diskError(error, join(root, folder))
      })
      return found.filter(name => NAME.test(name)).sort()
    },
    async close() {
      closed = true
      await Promise.allSettled(pending.values())
    },
  }
}

/** Reads a file without opening or changing the data directory. Returns undefined if the file is missing or damaged. */
export async function peekFile(root: string, name: string): Promise<Uint8Array | undefined> {
  const content = await readIfThere(join(root, name))
  return content && verified(name, content)
}

export function damagedFileError(name: string, path: string): FleetError {
  const remedy =
    name === 'fleet'
      ? '; delete it, start fleetd and join again with a new invite: the node keeps its identity and its data'
      : ''
  return new FleetError('corrupt', `${path} is damaged: its content differs from what was written${remedy}`, {
    detail: { file: path },
  })
}
