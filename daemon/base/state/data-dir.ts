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
 * Everything that a daemon keeps:
 *
 *   format        the version of this layout; written last when the directory is made
 *   node.key      the 32-byte seed of the node's key
 *   state/        what this node alone can know, a file each with a checksum (Files, Stores), `epoch` among them
 *   db/           what others can give again, in LevelDB; its lock is the directory's lock
 *   events/       user events: what was fired, delivered and is kept, in a journal (daemon/cluster/events)
 *   layers/       the slots of each layer, its run settings and its program's output
 *   data/         FLEET_DATA of each layer
 *   fleetd.pid    who has the directory open, for messages
 *
 * format, node.key and state/ are one identity. They live and die together: a node that lost any of it has forgotten promises
 * and must not speak as who it was, and one whose directory was wiped is another node. So they are never copied apart, never
 * restored from a backup, and what is missing or damaged is an error that names the file, never a fresh start.
 */
export interface DataDir extends Stores, Pick<Files, 'readFile' | 'writeDurably'> {
  /** Absolute. */
  readonly path: string
  readonly key: KeyPair
  /** This start's number: greater than that of every earlier one, and on disk before it is known. */
  readonly epoch: number
  readonly db: Database
  /** What the setting `releases` defaults to. */
  readonly acceptsReleases: boolean
  /** Waits for writes under way and gives the directory free. */
  close(): Promise<void>
}

/**
 * Opens, or makes, a data directory for this process alone. Throws a FleetError that names the directory: `conflict` with the pid
 * when another daemon has it, `refused` when a newer fleetd or another user has written it (nothing is touched then), `corrupt` naming the file
 * when what is there does not make sense, `no-space`, or `unavailable`.
 */
export async function openDataDir(dir: string, log?: Logger): Promise<DataDir> {
  const path = resolve(dir)
  try {
    await readFormat(path)
    await assertOwn(path)
    await mkdir(path, { recursive: true, mode: 0o700 })
    const { mode } = await stat(path)
    // Search permission alone is what programs need that run as another user (./sharing.ts).
    if ((mode & 0o066) !== 0)
      log?.warn({ path, mode: (mode & 0o777).toString(8) }, `other users can look into ${path}; run: chmod 700 ${path}`)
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

/** What root writes into the directory of the service's own user, that one can never read again. */
async function assertOwn(path: string): Promise<void> {
  const key = await stat(join(path, 'node.key')).catch(() => undefined)
  // Whoever is started by systemd runs as its unit says.
  const isByHand = process.geteuid?.() === 0 && process.env.INVOCATION_ID === undefined
  if (key === undefined || key.uid === 0 || !isByHand) return
  throw new FleetError(
    'refused',
    `${path} belongs to the user with id ${key.uid}, who could not read what root writes there: start fleetd as that one (a service with "systemctl start fleetd"), or use another --data-dir`,
  )
}
