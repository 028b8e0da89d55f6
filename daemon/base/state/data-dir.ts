import { existsSync } from 'node:fs'
import { mkdir, stat } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import type { Logger } from 'pino'
import { FleetError, type KeyPair } from '../../../protocol/index.ts'
import { createDamageLog, type DamageLog } from './damage.ts'
import type { Database } from './database.ts'
import { diskError, isUnwritable } from './disk-error.ts'
import { type Files, openFiles, peekFile } from './files.ts'
import { heal, reportShortfall } from './heal.ts'
import {
  ACCEPTS_RELEASES,
  forbidDowngrade,
  type OldRelease,
  openAcceptsReleases,
  openIdentity,
  readFormat,
  readKey,
} from './identity.ts'
import { compareWithInventory, saveInventory } from './inventory.ts'
import { lock } from './lock.ts'
import { createSpares, type SparedFiles } from './spares.ts'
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
 *   spare/        a second copy of the small files that no peer can restore (Spares)
 *   damaged/      files that were found damaged (DamageLog)
 *   inventory     the sizes of files at the last clean stop
 *   fleetd.pid    the pid of the process that holds the lock
 *   fleetd.start  that pid and its start time, which tell a reused pid from the daemon
 *
 * format, node.key and state/ together are the node's identity, so they must never be copied to another host. Only a
 * bad node.key or state/fleet is an error. Anything else is restored, or set aside and reported.
 */
export interface DataDir extends Stores, Pick<Files, 'readFile' | 'writeDurably'> {
  /** The directory's absolute path. */
  readonly path: string
  readonly key: KeyPair
  /** A counter that increases with every start of the daemon. It is synced to disk before it is used. */
  readonly epoch: number
  readonly db: Database
  readonly damage: DamageLog
  /** Stores files with a backup copy. Use it for small files outside `state/` that no peer can restore. */
  readonly spared: SparedFiles
  /** The default value of the `releases` setting. */
  readonly acceptsReleases: boolean
  /** Makes fleetd 0.1 and 0.2 refuse this directory. */
  forbidDowngrade(release: OldRelease): Promise<void>
  /** Waits for pending writes and releases the lock. */
  close(): Promise<void>
}

/**
 * Opens or creates a data directory and locks it. Throws a FleetError that names the path: `conflict`, with the pid, if
 * another daemon holds it; `refused`, without changing anything, if it belongs to a newer fleetd or another user;
 * `corrupt` for a damaged key; `no-space`; or `unavailable`.
 */
export async function openDataDir(dir: string, log?: Logger): Promise<DataDir> {
  const path = resolve(dir)
  try {
    await readFormat(path)
    await assertOwn(path)
    // Make the parent directories searchable, so that programs running as another user can reach their files.
    await mkdir(dirname(path), { recursive: true, mode: 0o711 })
    await mkdir(path, { recursive: true, mode: 0o700 })
    const { mode } = await stat(path)
    // A root daemon runs programs as other users, who need search (x) permission (./sharing.ts).
    const advised = process.geteuid?.() === 0 ? '711' : '700'
    if ((mode & 0o066) !== 0)
      log?.warn(
        { path, mode: (mode & 0o777).toString(8) },
        `other users have access to ${path}; run: chmod ${advised} ${path}`,
      )
  } catch (error) {
    const found = diskError(error, path)
    if (found.code !== 'unavailable' || isUnwritable(found)) throw found
    throw new FleetError(
      'unavailable',
      `cannot use ${path} as data directory: ${(error as Error).message}; choose another with --data-dir`,
      { cause: error },
    )
  }
  const damage = createDamageLog(path, log)
  // Compare file sizes before taking the lock, because locking opens the database, which rewrites its files.
  const shortfall = await compareWithInventory(path)
  const database = await lock(path, damage)
  try {
    const root = join(path, 'state')
    const spares = createSpares(path, damage)
    const files = await openFiles(root, FOLDERS, spares, damage)
    await heal(path, files, spares, shortfall !== undefined)
    const { key, epoch } = await openIdentity(path, files, damage)
    await reportShortfall(path, shortfall, epoch, damage)
    return {
      path,
      key,
      epoch,
      db: database,
      damage,
      spared: spares,
      acceptsReleases: await openAcceptsReleases(path, files, damage),
      readFile: files.readFile,
      writeDurably: files.writeDurably,
      ...createStores(files, root),
      forbidDowngrade: release => forbidDowngrade(path, release),
      async close() {
        await files.close()
        await database.close()
        await saveInventory(path, epoch)
      },
    }
  } catch (error) {
    await database.close()
    throw diskError(error, path)
  }
}

/** A read-only view of a data directory, for when the disk is not writable. Writes are silently dropped. */
export type DataDirView = Pick<
  DataDir,
  'path' | 'key' | 'acceptsReleases' | 'readFile' | 'writeDurably' | 'fleet' | 'revocations'
>

/** Reads a data directory without locking or writing it. Throws `corrupt` if the node key is missing or damaged. */
export async function viewDataDir(dir: string): Promise<DataDirView> {
  const path = resolve(dir)
  const root = join(path, 'state')
  const drop = async (): Promise<void> => undefined
  const files = { readFile: (name: string) => peekFile(root, name), writeDurably: drop }
  const { fleet, revocations } = createStores({ ...files, remove: drop, names: async () => [] }, root)
  const acceptsReleases = existsSync(join(path, ACCEPTS_RELEASES))
  return { path, key: await readKey(path), acceptsReleases, fleet, revocations, ...files }
}

/** Refuses to run as root in a service user's directory, as that user would be unable to read root's new files. */
async function assertOwn(path: string): Promise<void> {
  const key = await stat(join(path, 'node.key')).catch(() => undefined)
  // Refuse only if root started fleetd by hand. Under systemd the unit sets the user, so root is intentional.
  const isByHand = process.geteuid?.() === 0 && process.env.INVOCATION_ID === undefined
  if (key === undefined || key.uid === 0 || !isByHand) return
  throw new FleetError(
    'refused',
    `refusing to run as root: ${path} belongs to uid ${key.uid}, and that user would be unable to read files written by root; start fleetd as that user (for a service, "systemctl start fleetd"), or use another --data-dir`,
  )
}
