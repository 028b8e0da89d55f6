import { Level } from 'level'
import { FleetError } from '../../../protocol/index.ts'
import { createSerialQueue } from '../serial-queue.ts'
import { diskError } from './disk-error.ts'

/**
 * A key-value store in LevelDB, only for data that peers can restore (manifests, chunk indexes): after a damaged
 * record, LevelDB silently drops the rest of its log. Writes resolve once they are synced to disk.
 */
export interface Database {
  get(name: string): Promise<Uint8Array | undefined>
  put(name: string, value: Uint8Array): Promise<void>
  del(name: string): Promise<void>
  /** The entries whose name starts with `prefix`, with the prefix removed from the names. */
  list(prefix: string): Promise<[string, Uint8Array][]>
}

/** An open database. It holds the operating system's lock on its folder. */
export interface OpenDatabase extends Database {
  close(): Promise<void>
}

/** Undefined when another process has it open. Throws `no-space`, `corrupt` or `unavailable`. */
export async function openDatabase(folder: string): Promise<OpenDatabase | undefined> {
  const level = new Level<string, Uint8Array>(folder, { valueEncoding: 'view' })
  try {
    await level.open()
  } catch (error) {
    if ((error as { cause?: { code?: string } }).cause?.code === 'LEVEL_LOCKED') return undefined
    throw asDatabaseError(error, folder)
  }
  let refused: FleetError | undefined
  const writes = createSerialQueue()

  const read = async <T>(work: Promise<T>): Promise<T> => {
    try {
      return await work
    } catch (error) {
      throw asDatabaseError(error, folder)
    }
  }
  // LevelDB acknowledges writes that follow a failed one, then loses them on reopening because its log has a hole.
  // So writes are serialized, and all are refused after a failure.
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

function asDatabaseError(error: unknown, folder: string): FleetError {
  const found = diskError(error, folder)
  if (found.code === 'no-space' || !/corruption/i.test(found.message)) return found
  return new FleetError(
    'corrupt',
    `the database in ${folder} is damaged (${found.message}); delete only that folder, and its content is fetched again from other members`,
    { cause: error, detail: { file: folder } },
  )
}
