import { createHash } from 'node:crypto'
import { Readable, type Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { extract } from 'tar-stream'
import type { Digest } from '../../protocol/index.ts'
import { isPrivate } from '../../protocol/tree/index.ts'
import { layoutFiles, spansOf } from './oci.ts'
import { type ChunkReader, contentOf, type ImageCatalog, imageNotFound } from './store.ts'

/** A file, directory or symbolic link of an unpacked image. */
export type TreeEntry =
  | { readonly path: string; readonly type: 'directory'; readonly private?: boolean }
  | { readonly path: string; readonly type: 'symlink'; readonly target: string }
  | {
      readonly path: string
      readonly type: 'file'
      readonly executable: boolean
      readonly private?: boolean
      readonly sha256: string
    }

export interface ReadOptions {
  readonly signal: AbortSignal
  /** Awaited with the size of each read, to limit the I/O rate. */
  readonly pace: (bytes: number) => Promise<void>
}

/** Lists the entries that `unpackTree`, `unpackFile` or `unpackLayout` would create, without writing them. */
export async function* entriesOf(
  store: ChunkReader & ImageCatalog,
  digest: Digest,
  options: ReadOptions,
): AsyncGenerator<TreeEntry> {
  const image = store.image(digest)
  if (image === undefined) throw imageNotFound(digest)
  const { kind } = image.manifest
  if (kind === 'oci') {
    // Blobs are named by their digests; they were checked when the layout was written.
    for (const { digest: blob } of spansOf(image))
      yield { path: `blobs/sha256/${blob}`, type: 'file', executable: false, sha256: blob }
    for (const [path, content] of await layoutFiles(store, image))
      yield { path, type: 'file', executable: false, sha256: sha256(content) }
    return
  }
  if (kind === 'file') {
    const hash = createHash('sha256')
    for await (const piece of paced(contentOf(store, digest), options.pace)) hash.update(piece)
    yield { path: 'image', type: 'file', executable: false, sha256: hash.digest('hex') }
    return
  }
  const tar = extract()
  const feeding = pipeline(
    Readable.from(paced(contentOf(store, digest), options.pace), { objectMode: false }),
    tar as unknown as Writable,
    { signal: options.signal },
  ).catch((error: unknown) => tar.destroy(error as Error))
  try {
    for await (const entry of tar) {
      const { name, type, mode = 0o644, linkname } = entry.header
      const path = name
        .split('/')
        .filter(part => part !== '' && part !== '.')
        .join('/')
      if (type === 'file') {
        const hash = createHash('sha256')
        for await (const piece of entry) hash.update(piece as Buffer)
        yield {
          path,
          type,
          executable: (mode & 0o100) !== 0,
          private: isPrivate(type, mode),
          sha256: hash.digest('hex'),
        }
        continue
      }
      entry.resume()
      yield type === 'symlink'
        ? { path, type, target: linkname ?? '' }
        : { path, type: 'directory', private: isPrivate('directory', mode) }
    }
  } finally {
    tar.destroy()
    await feeding
  }
}

async function* paced(content: AsyncIterable<Uint8Array>, pace: ReadOptions['pace']): AsyncGenerator<Uint8Array> {
  for await (const piece of content) {
    await pace(piece.byteLength)
    yield piece
  }
}

const sha256 = (content: Uint8Array): string => createHash('sha256').update(content).digest('hex')
