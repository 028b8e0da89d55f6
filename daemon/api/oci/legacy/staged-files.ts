import { createHash, type Hash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { readdir, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { Digest } from '../../../../protocol/index.ts'
import type { BlobWriter } from '../blob-writer.ts'
import { RETENTION_MS, type Staging } from '../staging.ts'

/**
 * Moves the blobs that fleetd 0.1 staged as whole files into the chunk store. If a move fails, the remaining files are
 * left until the daemon next starts.
 */
export async function importStagedFiles(
  directory: string,
  staging: Staging,
  writer: BlobWriter,
  signal: AbortSignal,
): Promise<void> {
  await rm(join(directory, 'uploads'), { recursive: true, force: true })
  const folder = join(directory, 'blobs')
  for (const name of await readdir(folder).catch(() => [])) {
    const path = join(folder, name)
    if (Date.now() - (await stat(path)).mtimeMs <= RETENTION_MS) {
      const blob = writer.begin()
      try {
        const hash = createHash('sha256')
        await writer.append(blob, hashed(createReadStream(path, { signal }), hash))
        await writer.finish(blob)
        if (hash.digest('hex') === name)
          await staging.add(`sha256:${name}`, { digest: name as Digest, refs: blob.refs })
      } finally {
        blob.hold.release()
      }
    }
    await rm(path)
  }
}

async function* hashed(input: AsyncIterable<Uint8Array>, hash: Hash): AsyncGenerator<Uint8Array> {
  for await (const piece of input) {
    hash.update(piece)
    yield piece
  }
}
