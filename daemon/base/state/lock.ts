import { readFile, realpath, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { FleetError } from '../../../protocol/index.ts'
import type { DamageLog } from './damage.ts'
import { type OpenDatabase, openDatabase } from './database.ts'
import { diskError, isUnwritable } from './disk-error.ts'
import { identify, isAlive } from './process-identity.ts'

/**
 * Locks a data directory by opening its database. LevelDB's fcntl(2) lock ends with the process, so there are no stale
 * locks, and no pids to confuse across containers or reboots. The pid file is only for the error message. Throws
 * `conflict` with the directory and that pid.
 */
export async function lock(path: string, damage: DamageLog): Promise<OpenDatabase> {
  const pidFile = join(path, 'fleetd.pid')
  const place = await realpath(path)
  if (held.has(place)) throw inUse(path, process.pid)
  held.add(place)
  let database: OpenDatabase | undefined
  try {
    database = await openDatabase(join(path, 'db'), damage)
    if (database === undefined) throw inUse(path, await holder(pidFile))
    const self = await identify(process.pid)
    await writeFile(pidFile, `${process.pid} ${self?.startTime ?? ''}\n`, { mode: 0o600 })
  } catch (error) {
    await database?.close()
    held.delete(place)
    const found = diskError(error, pidFile)
    // On a read-only file system the lock cannot even be tried.
    const pid = isUnwritable(found) && database === undefined ? await holder(pidFile) : undefined
    throw pid === undefined || pid === process.pid ? found : inUse(path, pid)
  }
  const { close } = database
  return {
    ...database,
    async close() {
      await rm(pidFile, { force: true }).catch(() => undefined)
      await close()
      held.delete(place)
    },
  }
}

// A process loses an fcntl(2) lock when it closes any descriptor of the file, as a second attempt to open the database
// would. So the process tracks its own locks.
const held = new Set<string>()

function inUse(path: string, pid: number | undefined): FleetError {
  return new FleetError(
    'conflict',
    `${path} is in use by another fleetd${pid === undefined ? '' : ` (pid ${pid})`}; stop it, or use another --data-dir`,
    { detail: pid === undefined ? {} : { pid } },
  )
}

/** The pid of the lock holder. Undefined if the pid file is missing or stale. */
async function holder(pidFile: string): Promise<number | undefined> {
  const [pid = '', startTime = ''] = (await readFile(pidFile, 'latin1').catch(() => '')).trim().split(' ')
  return (await isAlive({ pid: Number(pid), startTime })) ? Number(pid) : undefined
}
