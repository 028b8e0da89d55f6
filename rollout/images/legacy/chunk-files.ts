import { readdir, readFile, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import pLimit from 'p-limit'
import { type Digest, toFleetError } from '../../../protocol/index.ts'

/** The maximum number of concurrent file deletions. */
const MAX_CONCURRENT_REMOVALS = 16

/**
 * The store format that preceded packs: one file per chunk, `chunks/ab/<hex>`. No fleetd version migrates these files,
 * so an upgraded data directory can still hold them. The store reads and removes them, but never creates new ones.
 */
export interface LegacyChunkFiles {
  /** Lists the chunks with their lengths in bytes. */
  list(lengthOf: (chunk: Digest) => number | undefined): Promise<[Digest, number][]>
  /** The file's unverified content. Undefined if there is no file. */
  read(chunk: Digest): Promise<Buffer | undefined>
  remove(chunks: readonly Digest[]): Promise<void>
}

export function legacyChunkFiles(root: string): LegacyChunkFiles {
  const removing = pLimit(MAX_CONCURRENT_REMOVALS)
  const pathOf = (chunk: Digest): string => join(root, chunk.slice(0, 2), chunk)
  return {
    async list(lengthOf) {
      const found: [Digest, number][] = []
      for (const folder of await readdir(root).catch(() => [])) {
        const names = /^[0-9a-f]{2}$/.test(folder) ? await readdir(join(root, folder)) : []
        for (const name of names) {
          const chunk = name as Digest
          if (/^[0-9a-f]{64}$/.test(name)) found.push([chunk, lengthOf(chunk) ?? (await stat(pathOf(chunk))).size])
          else await rm(join(root, folder, name), { force: true }) // left by a crash during a write
        }
      }
      if (found.length === 0) await rm(root, { recursive: true, force: true })
      return found
    },
    read: chunk =>
      readFile(pathOf(chunk)).catch((error: NodeJS.ErrnoException) => {
        if (error.code === 'ENOENT') return undefined
        // Treat an unreadable sector as corruption, so that the chunk is fetched again.
        if (error.code === 'EIO') return Buffer.alloc(0)
        throw toFleetError(error)
      }),
    async remove(chunks) {
      await Promise.all(chunks.map(chunk => removing(() => rm(pathOf(chunk), { force: true }))))
    },
  }
}
