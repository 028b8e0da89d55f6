import { readdir, readFile } from 'node:fs/promises'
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

/**
 * Opens the database, replacing a damaged one with an empty one. Returns undefined if another process has it open.
 * Throws `no-space` or `unavailable`.
 */
export async function openDatabase(folder: string, damage: DamageLog): Promise<OpenDatabase | undefined> {
  const level = await openOrReplace(folder, damage)
  if (level === undefined) return undefined
  let refused: FleetError | undefined
  const writes = createSerialQueue()

  const read = async <T>(work: Promise<T>): Promise<T> => {
    try {
      return await work
    } catch (error) {
      throw asDatabaseError(error, folder)
    }
  }
  // After a failed write, LevelDB still acknowledges later writes, but loses them on reopening because its log has a
  // gap. To prevent that, run writes one at a time and refuse all writes after a failure.
  const write = (work: () => Promise<void>): Promise<void> =>
    writes(async () => {
      if (refused !== undefined) throw refused
      try {
        await work()
      } catch (error) {
        const { code, message } = asDatabaseError(error, folder)
        refused = new FleetError(
          code,
          `the database in ${folder} is read-only after a failed write (${message}); fix the disk, then restart fleetd`,
          { cause: error },
        )
        throw asDatabaseError(error, folder)
      }
    })
  return {
    get: name => read(level.get(name) as Promise<Uint8Array | undefined>),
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
      const entries = await read(level.iterator({ gte: prefix, lt: `${prefix}\uffff` }).all())
      return entries.map(([name, value]) => [name.slice(prefix.length), value])
    },
    async close() {
      await writes(async () => undefined)
      await level.close()
    },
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
