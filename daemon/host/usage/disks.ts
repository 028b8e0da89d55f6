import { statfs } from 'node:fs/promises'
import { type DiskUsage, MAX_DISKS } from '../../../protocol/index.ts'
import { timeLimit, unlessAborted } from '../../base/time-limit.ts'
import { mountOf, readMounts } from '../drivers/index.ts'

const ANSWER_WITHIN_MS = 1_000
const IN_MEMORY = ['tmpfs', 'devtmpfs']

/** Reports the space on the disks that some paths are on. */
export class Disks {
  /** A network file system can hang. One call for each is enough, since a call holds one of Node's four threads. */
  private readonly pending = new Map<string, Promise<DiskUsage | undefined>>()

  /** The paths must have no links. The first one's disk comes first. */
  async of(paths: readonly string[]): Promise<DiskUsage[]> {
    const mounts = await readMounts()
    const disks = new Map<string, { point: string; path: string }>()
    for (const path of paths) {
      const mount = mountOf(path, mounts)
      if (mount === undefined || disks.has(mount.device) || (disks.size > 0 && IN_MEMORY.includes(mount.type))) continue
      // systemd's sandbox mounts single directories again. The shortest name is the one that the operator knows.
      const points = mounts.filter(({ device }) => device === mount.device).map(({ point }) => point)
      disks.set(mount.device, { point: points.sort((a, b) => a.length - b.length)[0]!, path: mount.point })
    }
    const limit = timeLimit(ANSWER_WITHIN_MS)
    const asked = [...disks.values()].slice(0, MAX_DISKS).map(disk => unlessAborted(this.ask(disk), limit))
    return (await Promise.all(asked)).filter(disk => disk !== undefined)
  }

  private ask({ point, path }: { point: string; path: string }): Promise<DiskUsage | undefined> {
    return this.pending.getOrInsertComputed(path, () =>
      statfs(path)
        .then(({ blocks, bfree, bavail, bsize }) => ({
          path: point,
          totalBytes: (blocks - bfree + bavail) * bsize,
          freeBytes: bavail * bsize,
        }))
        .catch(() => undefined)
        .finally(() => this.pending.delete(path)),
    )
  }
}
