import { existsSync } from 'node:fs'
import { mkdir, stat } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import type { Logger } from 'pino'
import { FleetError, type KeyPair } from '../../../protocol/index.ts'
import type { Database } from './database.ts'
import { diskError } from './disk-error.ts'
import { type Files, openFiles } from './files.ts'
import { ACCEPTS_RELEASES, openIdentity, readFormat } from './identity.ts'
import { lock } from './lock.ts'
import { createStores, FOLDERS, type Stores } from './stores.ts'

/**
 * Everything that a daemon stores:
 *
 *   format        the version of this layout; written last when the directory is created
 *   node.key      the 32-byte seed of the node's key
 *   state/        state that no peer can restore, such as `epoch`, in checksummed files (Files, Stores)
 *   db/           state that peers can restore, in LevelDB; its lock also locks the directory
 *   events/       the journal of fired and delivered user events (daemon/cluster/events)
 *   layers/       the slots of each layer, its run settings and its program's output
 *   data/         FLEET_DATA of each layer
 *   fleetd.pid    the process that holds the lock, for error messages
 *
 * format, node.key and state/ together are the node's identity. A node that lost part of them may have forgotten Paxos
 * promises and must not reuse its key; a wiped directory is a new node. So they must never be copied separately or
 * restored from a backup, and a missing or damaged file is an error that names the file, never a fresh start.
 */
export interface DataDir extends Stores, Pick<Files, 'readFile' | 'writeDurably'> {
  /** Absolute. */
  readonly path: string
  readonly key: KeyPair
  /** The number of this start. Greater than all earlier ones, and synced to disk before it is used. */
  readonly epoch: number
  readonly db: Database
  /** What the setting `releases` defaults to. */
  readonly acceptsReleases: boolean
  /** Waits for pending writes and releases the lock. */
  close(): Promise<void>
}

/**
 * Opens or creates a data directory and locks it. Throws a FleetError that names the path: `conflict`, with the pid, if
 * another daemon holds it; `refused`, without changing anything, if it belongs to a newer fleetd or another user;
 * `corrupt` for a damaged file; `no-space`; or `unavailable`.
 */
export async function openDataDir(dir: string, log?: Logger): Promise<DataDir> {
  const path = resolve(dir)
  try {
    await readFormat(path)
    await assertOwn(path)
    await mkdir(path, { recursive: true, mode: 0o700 })
    const { mode } = await stat(path)
    // Search permission alone is fine: programs that run as another user need it (./sharing.ts).
    if ((mode & 0o066) !== 0)
      log?.warn(
        { path, mode: (mode & 0o777).toString(8) },
        `other users have access to ${path}; run: chmod 700 ${path}`,
      )
  } catch (error) {
    const found = diskError(error, path)
    if (found.code !== 'unavailable') throw found
    throw new FleetError(
      'unavailable',
      `cannot use ${path} as data directory: ${(error as Error).message}; choose another with --data-dir`,
      { cause: error },
    )
  }
  const database = await lock(path)
  try {
    const root = join(path, 'state')
    const files = await openFiles(root, FOLDERS)
    const { key, epoch } = await openIdentity(path, files)
    return {
      path,
      key,
      epoch,
      db: database,
      acceptsReleases: existsSync(join(path, ACCEPTS_RELEASES)),
      readFile: files.readFile,
      writeDurably: files.writeDurably,
      ...createStores(files, root),
      async close() {
        await files.close()
        await database.close()
      },
    }
  } catch (error) {
    await database.close()
    throw error
  }
}

/** Refuses to run as root in a service user's directory: that user could not read the files that root writes. */
async function assertOwn(path: string): Promise<void> {
  const key = await stat(join(path, 'node.key')).catch(() => undefined)
  // Under systemd the unit chooses the user, so root is intended.
  const isByHand = process.geteuid?.() === 0 && process.env.INVOCATION_ID === undefined
  if (key === undefined || key.uid === 0 || !isByHand) return
  throw new FleetError(
    'refused',
    `${path} belongs to uid ${key.uid}, which could not read files written by root; start fleetd as that user (for a service, "systemctl start fleetd"), or use another --data-dir`,
  )
}
