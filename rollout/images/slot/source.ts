import { CHUNK, type ChunkRef, type Digest, encodeIndex, FleetError, sha256 } from '../../../protocol/index.ts'
import type { Arrivals } from '../arrivals.ts'
import { HEADROOM } from '../chunk-store.ts'
import { aliasOf, layoutFiles, spansOf } from '../oci.ts'
import { type ChunkReader, type ImageCatalog, imageNotFound, type StoredImage } from '../store.ts'
import type { Entry, ImageLayout } from './entries.ts'
import type { ChunkCalls, LoadedChunk } from './reader.ts'

// Serves image layouts and chunks from the store to the worker threads that read images.

export type ImageSource = ChunkReader & Pick<ImageCatalog, 'image'>

const MAX_WINDOW_CHUNKS = 64
/** The digest of a maximum-size chunk of zeros. Holes in sparse files consist of these chunks. */
const ZERO_CHUNK = sha256(Buffer.alloc(CHUNK.max))

/** Estimates the disk space that an image takes once it is unpacked. */
export const bytesOnDisk = ({ index }: StoredImage): number =>
  index.reduce((sum, { digest, length }) => sum + (digest === ZERO_CHUNK ? 0 : length), 0)

/** Builds an image's layout for a worker thread. Throws `not-found`, or `corrupt` for an invalid container image. */
export async function layoutOf(store: ImageSource, digest: Digest): Promise<ImageLayout> {
  const image = store.image(digest)
  if (image === undefined) throw imageNotFound(digest)
  const { kind, size } = image.manifest
  const entries =
    kind === 'tree' ? 'tar' : kind === 'file' ? [fileAt('image', 0, size)] : await ociEntries(store, image)
  return { digest, size, index: encodeIndex(image.index), entries }
}

const fileAt = (path: string, offset: number, size: number): Extract<Entry, { type: 'file' }> => ({
  type: 'file',
  path,
  mode: 0o644,
  mtimeSeconds: 0,
  offset,
  size,
})

/** An OCI image layout (image-spec, image-layout.md), which skopeo and podman read as `oci:DIRECTORY`. */
async function ociEntries(store: ChunkReader, image: StoredImage): Promise<Entry[]> {
  const entries: Entry[] = ['blobs', 'blobs/sha256'].map(path => ({ type: 'directory', path, mode: 0o755 }))
  let offset = 0
  for (const { digest, size } of spansOf(image)) {
    entries.push({ ...fileAt(`blobs/sha256/${digest}`, offset, size), sha256: digest })
    offset += size
  }
  entries.push(...aliasEntries(image))
  for (const [path, inline] of await layoutFiles(store, image))
    entries.push({ ...fileAt(path, 0, inline.byteLength), inline })
  return entries
}

/** Links for the blobs that manifests refer to by SHA-512. */
function aliasEntries({ manifest }: StoredImage): Entry[] {
  const links = new Map<string, Entry>()
  for (const [digest] of manifest.blobs ?? []) {
    const path = aliasOf(manifest, digest)?.replace('sha512:', 'blobs/sha512/')
    if (path !== undefined) links.set(path, { type: 'symlink', path, target: `../sha256/${digest}` })
  }
  return links.size === 0 ? [] : [{ type: 'directory', path: 'blobs/sha512', mode: 0o755 }, ...links.values()]
}

export interface ReadOptions {
  /** A hook that is awaited before each read, with the chunks about to be read. */
  readonly before?: ((chunks: readonly ChunkRef[]) => Promise<void> | undefined) | undefined
  readonly arrivals?: Pick<Arrivals, 'isFresh'> | undefined
}

export function chunkCalls(store: ImageSource, { before, arrivals }: ReadOptions = {}): ChunkCalls {
  /** The position of the last load in each image. Reads are close together, so the next search starts there. */
  const cursors = new Map<Digest, { position: number; offset: number }>()
  return {
    async load(digest, offset, memory) {
      const image = store.image(digest)
      if (image === undefined) throw imageNotFound(digest)
      const cursor = cursors.get(digest) ?? { position: 0, offset: 0 }
      cursors.set(digest, cursor)
      while (cursor.offset > offset) cursor.offset -= image.index[--cursor.position]!.length
      while (cursor.offset + image.index[cursor.position]!.length <= offset)
        cursor.offset += image.index[cursor.position++]!.length
      const refs = image.index.slice(cursor.position, cursor.position + MAX_WINDOW_CHUNKS)
      const chunks = placeChunks(refs, cursor.offset, memory.byteLength)
      const stored = chunks.filter(({ at }) => at !== null)
      await before?.(stored)
      await readInto(store, image, stored, Buffer.from(memory))
      return chunks.map(chunk => ({ ...chunk, isFresh: arrivals?.isFresh(chunk.digest) === true }))
    },
    async reject(chunk) {
      await store.get(chunk)
      throw new FleetError(
        'corrupt',
        `chunk ${chunk.slice(0, 12)} was corrupt when read from this host's disk; try again`,
      )
    },
  }
}

/** Assigns buffer offsets to as many chunks as fit in `roomBytes`, in the layout that `readMany` uses. */
function placeChunks(refs: readonly ChunkRef[], firstOffset: number, roomBytes: number): LoadedChunk[] {
  const chunks: LoadedChunk[] = []
  let offset = firstOffset
  let used = 0
  for (const { digest, length } of refs) {
    const at = digest === ZERO_CHUNK ? null : used + HEADROOM
    if (at !== null) used = at + length
    if (used > roomBytes) break
    chunks.push({ digest, offset, length, at })
    offset += length
  }
  return chunks
}

async function readInto(
  store: ChunkReader,
  { manifest }: StoredImage,
  chunks: readonly LoadedChunk[],
  memory: Buffer,
): Promise<void> {
  const found = await store.readMany(chunks, memory)
  for (const [position, { digest, at }] of chunks.entries()) {
    if (found[position] !== undefined) continue
    const bytes = await store.read(digest)
    if (bytes === undefined)
      throw new FleetError(
        'not-found',
        `chunk ${digest.slice(0, 12)} of ${manifest.name}:${manifest.version} is not on this host; fetch the image first`,
      )
    memory.set(bytes, at!)
  }
}
