import { open, readdir, readFile, stat, unlink } from 'node:fs/promises'
import { join } from 'node:path'
import { Level } from 'level'
import { FleetError } from '../../../protocol/index.ts'
import { createSerialQueue } from '../serial-queue.ts'
import type { DamageLog } from './damage.ts'
import { diskError } from './disk-error.ts'

/**
 * A key-value store in LevelDB. Use it only for data that peers can restore (manifests, chunk indexes), because LevelDB
 * silently drops everything in its log after a damaged record. Writes resolve once they are synced to disk.
 */
export interface Database {
  get(name: string): Promise<Uint8Array | undefined>
  put(name: string, value: Uint8Array): Promise<void>
  /** Stores all entries or none, with one sync. */
  putAll(entries: readonly (readonly [string, Uint8Array])[]): Promise<void>
  del(name: string): Promise<void>
  /** The entries whose name starts with `prefix`, with the prefix removed from the names. */
  list(prefix: string): Promise<[string, Uint8Array][]>
}

/** An open database. It holds the operating system's lock on its folder. */
export interface OpenDatabase extends Database {
  close(): Promise<void>
}

type Store = Level<string, Uint8Array>

const OPEN_MARGIN_BYTES = 64 * 1024

/** Opens the database and reads every key, because LevelDB detects a damaged table only when reading it. */
async function openLevel(folder: string): Promise<Store | undefined> {
  const level: Store = new Level(folder, { valueEncoding: 'view' })
  try {
    await level.open()
    for await (const _ of level.keys());
    return level
  } catch (error) {
    if ((error as { cause?: { code?: string } }).cause?.code === 'LEVEL_LOCKED') return undefined
    await level.close().catch(() => undefined)
    throw asDatabaseError(error, folder)
  }
}

async function openOrReplace(folder: string, damage: DamageLog): Promise<Store | undefined> {
  try {
    const level = await openLevel(folder)
    // Search the LOG file, which is the only place where LevelDB reports that it skipped damaged records.
    const logText = level === undefined ? '' : await readFile(join(folder, 'LOG'), 'latin1').catch(() => '')
    if (/dropping \d+ bytes/.test(logText)) await damage.note(folder, 'damaged')
    return level
  } catch (error) {
    if ((error as FleetError).code !== 'corrupt') throw error
    // Keep the LOCK file: if it were replaced, two daemons could each lock a different file of that name.
    for (const name of await readdir(folder)) if (!/^LO(CK|G)/.test(name)) await damage.setAside(join(folder, name))
    return openLevel(folder)
  }
}

/** Throws unless the disk has room for what opening the database writes: its logs as a table, and a new manifest. */
async function assertRoomToOpen(folder: string): Promise<void> {
  let bytes = OPEN_MARGIN_BYTES
  for (const name of await readdir(folder))
    if (/\.log$|^MANIFEST/.test(name)) bytes += (await stat(join(folder, name))).size
  // Write instead of asking for the free space, which says nothing of quotas or a read-only file system.
  const path = join(folder, 'probe')
  const file = await open(path, 'w', 0o600)
  try {
    await unlink(path)
    await file.writeFile(Buffer.alloc(bytes))
    await file.sync()
  } finally {
    await file.close()
  }
}

/**
 * Opens the database, replacing a damaged one with an empty one. Returns undefined if another process has it open.
 * Throws `no-space` or `unavailable`.
 */
export async function openDatabase(folder: string, damage: DamageLog): Promise<OpenDatabase | undefined> {
  const level = await openOrReplace(folder, damage)
  if (level === undefined) return undefined
  const inTurn = createSerialQueue()
  /**
   * Set from a failed write until the database has been reopened. Until then, LevelDB would acknowledge writes but lose
   * them at the next start, because its log has a gap.
   */
  let hasFailed = false

  const reopen = async (): Promise<void> => {
    // Closing releases the lock and stops reads, so close only if opening is likely to succeed.
    await assertRoomToOpen(folder)
    await level.close()
    await level.open()
    hasFailed = false
  }
  const translate = (error: unknown): never => {
    throw asDatabaseError(error, folder)
  }
  const readInTurn = <T>(work: () => Promise<T>): Promise<T> =>
    inTurn(async () => {
      if (level.status !== 'open' && hasFailed) await reopen()
      return work()
    }).catch(translate)
  const write = (work: () => Promise<void>): Promise<void> =>
    inTurn(async () => {
      if (hasFailed) await reopen()
      await work().catch(error => {
        hasFailed = level.status === 'open'
        throw error
      })
    }).catch(translate)
  return {
    get: name => (hasFailed ? readInTurn(() => level.get(name)) : level.get(name).catch(translate)),
    put: (name, value) => write(() => level.put(name, value, { sync: true })),
    putAll: entries =>
      write(() =>
        level.batch(
          entries.map(([key, value]) => ({ type: 'put', key, value })),
          { sync: true },
        ),
      ),
    del: name => write(() => level.del(name, { sync: true })),
    list: async prefix => {
      const entries = await readInTurn(() => level.iterator({ gte: prefix, lt: `${prefix}\uffff` }).all())
      return entries.map(([name, value]) => [name.slice(prefix.length), value])
    },
    close: () =>
      inTurn(() => {
        hasFailed = false
        return level.close()
      }),
  }
}

/**
 * Matches LevelDB errors that mean damage. LevelDB reports a truncated table as "invalid argument", and a lost manifest
 * as "no such file".
 */
const DAMAGE = /corruption|invalid argument|no such file/i

function asDatabaseError(error: unknown, folder: string): FleetError {
  const found = diskError(error, folder)
  if (found.code === 'no-space' || !DAMAGE.test(found.message)) return found
  return new FleetError(
    'corrupt',
    `the database in ${folder} is damaged (${found.message}); stop fleetd and delete that folder; after a restart, fleetd fetches the data again from other members`,
    { cause: error, detail: { file: folder } },
  )
}
