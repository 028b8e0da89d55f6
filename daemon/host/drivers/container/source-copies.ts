// Unpacks the read-only sources of a release. As with the image in the engine's store, the slot has the original.
import { existsSync } from 'node:fs'
import { mkdir, readdir, rename } from 'node:fs/promises'
import { basename, join, posix } from 'node:path'
import { FleetError, settings, sha256 } from '../../../../protocol/index.ts'
import { erase, openBeneath } from '../../../../rollout/index.ts'
import { exclusively } from '../../../base/serial-queue.ts'
import { contentsOf, directoryId } from '../data/disk.ts'
import { makeDirectory } from '../slots/permissions.ts'
import type { FileAccess } from './access.ts'
import { type SourceArchive, withSourceArchive } from './source-archive.ts'

const { SOURCE_ROOT } = settings

/** The copies of one app. All containers of a release use the same, until its slot is filled again. */
export class SourceCopies {
  /** Only the daemon can enter the parent of `directory`. */
  constructor(
    private readonly directory: string,
    private readonly slots: string,
  ) {}

  /** Returns the path to mount. With `repairs`, a copy in which a file was edited or added is replaced. */
  async ensure(slot: string, file: settings.MountedFile, access: FileAccess, repairs = false): Promise<string> {
    const key = sha256(Buffer.from(JSON.stringify([file, access.owner]))).slice(0, 16)
    const copy = join(this.directory, await nameOf(slot), key)
    await exclusively(copy, async () => {
      if (existsSync(copy) && !(repairs && (await contentsOf(copy)) !== 'none')) return
      const partial = `${copy}.partial`
      await erase(partial)
      await mkdir(partial, { recursive: true, mode: 0o700 })
      await withSourceArchive(slot, file, archive => unpack(archive, partial, access))
      await erase(copy)
      await rename(partial, copy)
    })
    return join(copy, SOURCE_ROOT)
  }

  /** Deletes the copies of slots that have been emptied or filled again. */
  async prune(): Promise<void> {
    for (const name of await readdir(this.directory).catch(() => []))
      if (name !== (await nameOf(join(this.slots, name.split('-', 1)[0]!)))) await erase(join(this.directory, name))
  }
}

const nameOf = async (slot: string): Promise<string> => `${basename(slot)}-${await directoryId(slot)}`

async function unpack(archive: SourceArchive, root: string, { owner, modeOf }: FileAccess): Promise<void> {
  for await (const entry of archive.entries()) {
    const { dir, base } = posix.parse(posix.join(SOURCE_ROOT, entry.path))
    const parent = openBeneath(root, dir)
    try {
      if (parent?.info.isDirectory() !== true)
        throw new FleetError('refused', `the release mounts ${JSON.stringify(entry.path)} without its directory`)
      if (entry.type === 'directory') makeDirectory(parent, base, modeOf(entry), owner)
      else await archive.write(entry, parent, base, { owner, mode: modeOf(entry) })
    } finally {
      parent?.close()
    }
  }
  await archive.sync(root)
}
