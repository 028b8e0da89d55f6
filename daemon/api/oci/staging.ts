import { createReadStream } from 'node:fs'
import { mkdir, readdir, rename, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import type { Digest } from '../../../protocol/index.ts'
import { syncDirectory } from '../../base/state/index.ts'

/** How long a blob is kept if no manifest refers to it. */
const RETENTION_MS = 24 * 3_600_000

/** Uploaded blobs that are waiting for their manifest, one file each. They survive a restart and expire after a day. */
export interface Staging {
  /** The directory for uploads in progress. It is emptied at each start. */
  readonly uploads: string
  /** The size of a blob; undefined when it is not here. */
  sizeOf(blob: Digest): number | undefined
  /** Durably moves a synced file with this digest out of `uploads` and into the staging area. */
  add(blob: Digest, file: string, size: number): Promise<void>
  /** `range` includes both ends. */
  read(blob: Digest, range?: { start: number; end: number }): Readable
  remove(blob: Digest): Promise<void>
  /** The total size of all staged blobs. */
  bytes(): number
  count(): number
  /** Removes expired blobs. */
  sweep(now: number): Promise<void>
}

export async function openStaging(directory: string): Promise<Staging> {
  const uploads = join(directory, 'uploads')
  const blobs = join(directory, 'blobs')
  await rm(uploads, { recursive: true, force: true })
  for (const folder of [uploads, blobs]) await mkdir(folder, { recursive: true, mode: 0o700 })
  const known = new Map<Digest, { size: number; since: number }>()
  for (const name of await readdir(blobs)) {
    const { size, mtimeMs } = await stat(join(blobs, name))
    if (/^[0-9a-f]{64}$/.test(name)) known.set(name as Digest, { size, since: mtimeMs })
  }
  const pathOf = (blob: Digest): string => join(blobs, blob)
  const remove = async (blob: Digest): Promise<void> => {
    known.delete(blob)
    await rm(pathOf(blob), { force: true })
  }

  return {
    uploads,
    sizeOf: blob => known.get(blob)?.size,
    async add(blob, file, size) {
      await rename(file, pathOf(blob))
      await syncDirectory(blobs)
      known.set(blob, { size, since: Date.now() })
    },
    read: (blob, range) => createReadStream(pathOf(blob), { highWaterMark: 256 * 1024, ...range }),
    remove,
    bytes: () => [...known.values()].reduce((sum, { size }) => sum + size, 0),
    count: () => known.size,
    async sweep(now) {
      for (const [blob, { since }] of known) if (now - since > RETENTION_MS) await remove(blob)
    },
  }
}
