import { randomUUID } from 'node:crypto'
import { constants } from 'node:fs'
import { copyFile, link, mkdir, open, rename, rm, statfs, utimes } from 'node:fs/promises'
import { join } from 'node:path'
import { type CacheLimits, cacheDirectory, trim } from '../cache-directory.ts'
import type { ContentBlob } from '../content.ts'
import type { BlobStore } from './blobs.ts'
import type { BlobDescriptor } from './image.ts'

const LIMITS: CacheLimits = { files: 2048, bytes: 10 * 1024 ** 3 }
/** The minimum disk space that the cache must leave free. */
const RESERVE_BYTES = 256 * 1024 ** 2

const ignore = (): undefined => undefined

/**
 * Caches downloaded blobs by digest. The cache is only an optimization, so its methods never reject. A deploy copies
 * and verifies each blob before use, so other processes can safely change or delete cache entries at any time.
 */
export class BlobCache {
  private readonly directory: string | undefined

  constructor(
    private readonly store: BlobStore,
    env: NodeJS.ProcessEnv,
    private readonly limits: CacheLimits = LIMITS,
  ) {
    this.directory = cacheDirectory(env, 'blobs')
  }

  /** Copies a blob from the cache into the store. Returns undefined if the cached blob is missing or corrupt. */
  async load({ digest, size }: BlobDescriptor): Promise<ContentBlob | undefined> {
    if (this.directory === undefined) return undefined
    const path = join(this.directory, digest.slice('sha256:'.length))
    const blob = await this.copyToStore(path, size).catch(ignore)
    if (blob === undefined || `sha256:${blob.digest}` !== digest) return undefined
    await utimes(path, new Date(), new Date()).catch(ignore)
    return blob
  }

  async save(blob: ContentBlob): Promise<void> {
    if (this.directory !== undefined && blob.size <= this.limits.bytes)
      await this.write(this.directory, blob).catch(ignore)
  }

  private async copyToStore(path: string, size: number): Promise<ContentBlob | undefined> {
    const file = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
    try {
      const info = await file.stat()
      if (!info.isFile() || info.size !== size) return undefined
      return await this.store.add(file.createReadStream({ autoClose: false, highWaterMark: 1024 * 1024 }), size)
    } finally {
      await file.close()
    }
  }

  /** Writes a cache entry atomically, replacing any damaged entry for the same digest. */
  private async write(directory: string, blob: ContentBlob): Promise<void> {
    await mkdir(directory, { recursive: true, mode: 0o700 })
    const { bavail, bsize } = await statfs(directory)
    if (bavail * bsize < blob.size + RESERVE_BYTES) return
    const source = this.store.pathOf(blob)
    const temporary = join(directory, `${blob.digest}.${randomUUID()}`)
    try {
      await link(source, temporary).catch(() => copyFile(source, temporary, constants.COPYFILE_FICLONE))
      await rename(temporary, join(directory, blob.digest))
    } finally {
      await rm(temporary, { force: true })
    }
    await trim(directory, this.limits)
  }
}
