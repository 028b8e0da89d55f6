// Keeps the files that may hold secrets on a tmpfs. They outlive the daemon as their container does, and are written
// again before each start, so a reboot loses nothing.
import { constants } from 'node:fs'
import { access, chmod, chown, lstat, mkdtemp, readdir, rm, statfs, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { FleetError } from '../../../../protocol/index.ts'
import type { FileSetting } from './source-archive.ts'
import { seesOtherMountsThanEngine } from './volume-pins.ts'

/** The package creates this directory, because the daemon's sandbox has /run read-only. */
const OWN_DIRECTORY = '/run/fleetd-files'
/** The statfs(2) magic numbers of tmpfs and ramfs. */
const IN_MEMORY = [0x0102_1994, 0x8584_58f6]

const places = (): string[] =>
  seesOtherMountsThanEngine() ? [OWN_DIRECTORY] : [OWN_DIRECTORY, process.env.XDG_RUNTIME_DIR ?? [], '/dev/shm'].flat()

async function isUsable(place: string): Promise<boolean> {
  try {
    await access(place, constants.W_OK)
    return IN_MEMORY.includes((await statfs(place)).type >>> 0)
  } catch {
    return false
  }
}

/** Finds a writable directory in memory. Throws `refused` if the host has none. */
export async function findMemory(): Promise<string> {
  for (const place of places()) if (await isUsable(place)) return place
  throw new FleetError(
    'refused',
    `cannot keep the container's secret files in memory: this host has no writable tmpfs at ${places().join(' or ')}; ` +
      `mount one at ${OWN_DIRECTORY}, where the container engine sees it too`,
  )
}

/** The files of one container, in a directory that only the daemon's user can enter. */
export class MemoryFiles {
  private readonly prefix: string
  private directory: string | undefined

  constructor(container: string) {
    // The dot, which no container has in its name, keeps one name from being the start of another.
    this.prefix = `${container}.`
  }

  /** Writes a file, and returns its path. */
  async add(name: string, content: string, { owner, mode }: FileSetting): Promise<string> {
    // The name is random, since any user could take a fixed one in /dev/shm first.
    this.directory ??= await mkdtemp(join(await findMemory(), this.prefix))
    const path = join(this.directory, name)
    await writeFile(path, content, { flag: 'wx', mode: 0o600 })
    if (owner !== undefined) await chown(path, owner.uid, owner.gid)
    await chmod(path, mode)
    return path
  }

  /** Deletes the files, also those that an earlier daemon wrote. */
  async clear(): Promise<void> {
    this.directory = undefined
    for (const place of places())
      for (const name of await readdir(place).catch(() => [])) {
        const info = name.startsWith(this.prefix) ? await lstat(join(place, name)).catch(() => undefined) : undefined
        if (info?.isDirectory() && info.uid === process.geteuid?.())
          await rm(join(place, name), { recursive: true, force: true })
      }
  }
}
