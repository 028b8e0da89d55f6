import { realpath } from 'node:fs/promises'
import { join } from 'node:path'
import { FleetError } from '../../../protocol/index.ts'
import type { DamageLog } from './damage.ts'
import { type OpenDatabase, openDatabase } from './database.ts'
import { diskError, isUnwritable } from './disk-error.ts'
import { pidFileOf, readLivePid, removePidFile, writePidFile } from './pid-file.ts'

/**
 * Locks a data directory by opening its database. LevelDB's fcntl(2) lock is released when the process exits, so it
 * never goes stale, and does not rely on pids, which are ambiguous across containers and reboots. Throws `conflict` if
 * the directory is in use. The error names the holder, which is read from the pid file.
 */
export async function lock(path: string, damage: DamageLog): Promise<OpenDatabase> {
  const place = await realpath(path)
  if (held.has(place)) throw inUse(path, process.pid)
  held.add(place)
  let database: OpenDatabase | undefined
  try {
    database = await openDatabase(join(path, 'db'), damage)
    if (database === undefined) throw inUse(path, await readLivePid(path))
    await writePidFile(path)
  } catch (error) {
    await database?.close()
    held.delete(place)
    const found = diskError(error, pidFileOf(path))
    // The lock cannot be taken on a read-only file system, so use the pid file to detect a running daemon.
    const pid = isUnwritable(found) && database === undefined ? await readLivePid(path) : undefined
    throw pid === undefined || pid === process.pid ? found : inUse(path, pid)
  }
  const { close } = database
  return {
    ...database,
    async close() {
      await removePidFile(path)
      await close()
      held.delete(place)
    },
  }
}

// The directories that this process has locked. This prevents opening a database twice, which would release its lock: a
// process loses an fcntl(2) lock when it closes any descriptor of the locked file.
const held = new Set<string>()

function inUse(path: string, pid: number | undefined): FleetError {
  return new FleetError(
    'conflict',
    `${path} is in use by another fleetd${pid === undefined ? '' : ` (pid ${pid})`}; stop it, or use another --data-dir`,
    { detail: pid === undefined ? {} : { pid } },
  )
}
