import { posix } from 'node:path'
import type { Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import tar from 'tar-stream'
import { FleetError } from '../../../../protocol/index.ts'
import { assertFits } from '../../../../protocol/tree/index.ts'
import type { ContentBlob } from '../content.ts'
import { compressionOfFile, decompress } from '../decompress.ts'
import type { BlobStore } from './blobs.ts'

const MAX_ENTRIES = 20_000
const MAX_LINKS = 8
export const SAVE_AGAIN = 'recreate the archive with "docker save" or "podman save"'

/** Returns the content of the file at a path in the archive, if there is one. */
export type Files = (path: string) => ContentBlob | undefined

/** Maps each archive path to its file content or, for a link, to the target path. */
type Entries = Map<string, ContentBlob | string>

const normal = (path: string): string => posix.resolve('/', path)

/**
 * Extracts a tar archive into the store. The store names files by digest, so the archive's entry names are never used
 * as local paths.
 */
export async function extract(path: string, store: BlobStore): Promise<Files> {
  const compression = await compressionOfFile(path)
  const entries: Entries = new Map()
  const reader = tar.extract({ allowUnknownFormat: true } as object)
  const consume = async (): Promise<void> => {
    let count = 0
    let bytes = 0
    for await (const entry of reader) {
      if (++count > MAX_ENTRIES)
        throw new FleetError('bad-input', `the archive has too many files for an image; ${SAVE_AGAIN}`)
      const { name, type, linkname, size = 0 } = entry.header
      bytes += size
      assertFits(bytes, 'its content')
      if (type === 'file') entries.set(normal(name), await store.add(entry as AsyncIterable<Uint8Array>))
      else entry.resume()
      if (type === 'symlink') entries.set(normal(name), posix.resolve(posix.dirname(normal(name)), linkname ?? ''))
      if (type === 'link') entries.set(normal(name), normal(linkname ?? ''))
    }
  }
  const feeding = pipeline(decompress(path, compression), reader as unknown as Writable)
  await Promise.all([consume(), feeding]).catch((error: Error) => {
    if (error instanceof FleetError) throw error
    throw new FleetError('bad-input', `the file is not a complete tar archive (${error.message}); ${SAVE_AGAIN}`)
  })
  return name => lookUp(entries, normal(name), MAX_LINKS)
}

/** Looks up a file in the archive, following links to files and to directories. */
function lookUp(entries: Entries, path: string, linksLeft: number): ContentBlob | undefined {
  let known = path
  while (!entries.has(known) && known !== '/') known = posix.dirname(known)
  const entry = entries.get(known)
  if (typeof entry !== 'string') return known === path ? entry : undefined
  return linksLeft === 0 ? undefined : lookUp(entries, normal(entry + path.slice(known.length)), linksLeft - 1)
}
