// Fills a new named volume from the image, as the engines do. The files are copied beside their place first, so that a
// crash never leaves a volume that looks complete and is not.
import { chownSync, readdirSync, renameSync } from 'node:fs'
import { posix } from 'node:path'
import { openBeneath, type PathHandle, tarHeaders, withFileReader } from '../../../../rollout/index.ts'
import { eraseEntry, MADE_BY_MKFS } from '../data/disk.ts'
import { setMode } from './access.ts'
import { copyFromImage, createVolume, type VolumeHost } from './image-volumes.ts'
import { clean, isWithin, type Mount, openOrCreate } from './mounts.ts'

/** The names of the copy inside a volume, while it is made and while its files move up. */
const PARTIAL = '.fleetd-partial'
const COMPLETE = '.fleetd-complete'

export interface NamedVolume {
  /** `data` is the directory that has all named volumes of the app or stack, or one above it. */
  readonly host: VolumeHost
  /** The volume's path below that. */
  readonly path: string
  readonly mount: Mount
  /** The paths of the image's layers. */
  readonly layers: readonly string[]
}

/** Creates the volume unless it exists. */
export async function fillIfMissing(volume: NamedVolume): Promise<void> {
  const { host, path, mount } = volume
  if (openBeneath(host.data, path)?.use(() => true)) return
  if (await hasFilesFor(volume)) await createVolume(host, path, mount.target)
  else openOrCreate(host.data, path, (host.access.mode ?? 0o755) & 0o777, host.access.owner)?.close()
}

/**
 * Fills a shared volume that an app with another image has left empty. That app may have it mounted, so the directory
 * stays. It keeps its owner, unless that is root, who can write to it in any case.
 */
export async function fillIfEmpty(volume: NamedVolume, rootUid: number): Promise<void> {
  const { host, path, mount } = volume
  const directory = openBeneath(host.data, path)
  try {
    if (directory?.info.isDirectory() !== true) return
    const names = readdirSync(directory.path).filter(name => name !== PARTIAL && name !== MADE_BY_MKFS)
    const { owner } = host.access
    if (names.length === 0 && (await hasFilesFor(volume))) {
      await eraseEntry(directory, PARTIAL)
      await copyFromImage(host, mount.target, posix.join(path, PARTIAL))
      renameSync(directory.entry(PARTIAL), directory.entry(COMPLETE))
    } else if (names.length === 0 && owner !== undefined && directory.info.uid === rootUid)
      chownSync(directory.path, owner.uid, owner.gid)
    await moveUp(directory, rootUid)
  } finally {
    directory?.close()
  }
}

async function moveUp(directory: PathHandle, rootUid: number): Promise<void> {
  const copy = directory.child(COMPLETE)
  try {
    if (copy?.info.isDirectory() !== true) return
    for (const name of readdirSync(copy.path, 'buffer'))
      if (directory.child(name)?.use(() => true) === undefined) renameSync(copy.entry(name), directory.entry(name))
    if (directory.info.uid === rootUid) {
      await setMode(directory.path, copy.info.mode & 0o3777)
      chownSync(directory.path, copy.info.uid, copy.info.gid)
    }
    await eraseEntry(directory, COMPLETE)
  } finally {
    copy?.close()
  }
}

/** False if the volume is to start empty. Reading the layers' headers is much faster than asking the engine. */
async function hasFilesFor({ mount: { target, isFilled }, layers }: NamedVolume): Promise<boolean> {
  if (isFilled !== true) return false
  for (const layer of layers) {
    const mayHave = await withFileReader(layer, async reader => {
      for await (const { name, type } of tarHeaders(reader))
        if (isWithin(clean(name), target) || (type !== 'directory' && isWithin(target, clean(name)))) return true
      return false
      // A layer that was pushed to the registry is compressed.
    }).catch(() => true)
    if (mayHave) return true
  }
  return false
}
