import { createHash, randomBytes } from 'node:crypto'
import {
  assertIndex,
  CHUNK,
  type ChunkRef,
  type Digest,
  decodeEntries,
  encodeIndex,
  FleetError,
  INDEX_ENTRY_BYTES,
  indexBytes,
  LIMITS,
  type Manifest,
  POSITION_BYTES,
  UPLOAD_LIMITS,
} from '../../protocol/index.ts'
import { spansOf } from './oci.ts'
import type { ChunkReader, ChunkWriter, Hold, StoreMaintenance } from './store.ts'
import { type VerifiedChunk, verifyChunk } from './verify-chunk.ts'

/** The maximum total number of chunks across all open uploads. It equals the limit for one image. */
const MAX_CHUNKS = Math.floor(LIMITS.chunkIndex / INDEX_ENTRY_BYTES)

type UploadStore = ChunkReader & ChunkWriter & Pick<StoreMaintenance, 'state'>

/** An image that a client is sending: first its index, then the chunks that the store lacks. */
export class ImageUpload {
  readonly #store: UploadStore
  readonly #hold: Hold
  readonly #index: ChunkRef[] = []
  readonly #missing = new Set<Digest>()
  readonly chunks: number
  /** The total size of the chunks that were not in the store when the client listed them in the image's index. */
  missingBytes = 0

  constructor(store: UploadStore, chunks: number) {
    this.#store = store
    this.#hold = store.hold()
    this.chunks = chunks
  }

  get hasIndex(): boolean {
    return this.#index.length === this.chunks
  }

  get newChunks(): number {
    return this.#missing.size
  }

  /** Appends index entries and protects their chunks from collection. Returns the positions of the chunks to send. */
  appendIndex(bytes: Uint8Array): number[] {
    const refs = parseIndexPart(bytes)
    if (this.#index.length + refs.length > this.chunks)
      throw new FleetError(
        'bad-input',
        `invalid image upload: its chunk index has more than the ${this.chunks} chunks that the client announced`,
      )
    return refs.flatMap((ref, position) => {
      this.#index.push(ref)
      this.#hold.keep(ref.digest)
      if (this.#store.has(ref.digest) || this.#missing.has(ref.digest)) return []
      this.#missing.add(ref.digest)
      this.missingBytes += ref.length
      return [position]
    })
  }

  /** Stores a batch of chunks, or none of them if one does not match the index. */
  async put(batch: Uint8Array): Promise<void> {
    const view = Buffer.from(batch.buffer, batch.byteOffset, batch.byteLength)
    const chunks = new Map<Digest, VerifiedChunk>()
    for (let at = 0; at < view.byteLength;) {
      const start = at + POSITION_BYTES
      const ref = start <= view.byteLength ? this.#index[view.readUInt32BE(at)] : undefined
      if (ref === undefined)
        throw new FleetError(
          'bad-input',
          "invalid image upload: the client sent a chunk that is not in the upload's index",
        )
      at = start + ref.length
      const chunk = verifyChunk(ref.digest, view.subarray(start, at))
      if (chunk === undefined)
        throw new FleetError('corrupt', `uploaded chunk ${ref.digest.slice(0, 12)} does not match its digest`)
      chunks.set(chunk.digest, chunk)
    }
    await this.#store.put(...chunks.values())
  }

  /** Verifies that the store holds exactly the content that the manifest describes, and returns the encoded index. */
  async verify(manifest: Manifest, signal: AbortSignal, onProgress?: (bytes: number) => void): Promise<Uint8Array> {
    const index = encodeIndex(this.#index)
    indexBytes(manifest)
    assertIndex(index, manifest)
    const stored = this.#store.state().chunks
    for (const { digest, length } of this.#index)
      if (stored.get(digest)?.length !== length)
        throw new FleetError('bad-input', `the upload is incomplete: chunk ${digest.slice(0, 12)} was not sent`)
    await verifyBlobs(this.#store, manifest, this.#index, signal, onProgress)
    return index
  }

  release(): void {
    this.#hold.release()
  }
}

/** Parses part of a chunk index. Throws `bad-input` unless the bytes are complete, valid entries. */
export function parseIndexPart(bytes: Uint8Array): ChunkRef[] {
  const refs = decodeEntries(bytes)
  if (bytes.byteLength % INDEX_ENTRY_BYTES !== 0 || refs.some(({ length }) => length < 1 || length > CHUNK.max))
    throw new FleetError(
      'bad-input',
      `invalid chunk index: expected index entries of ${INDEX_ENTRY_BYTES} bytes, each with a SHA-256 digest and a chunk length`,
    )
  return refs
}

/** Verifies each OCI blob against its claimed digest, because the registry serves blobs by digest. */
async function verifyBlobs(
  store: UploadStore,
  manifest: Manifest,
  index: readonly ChunkRef[],
  signal: AbortSignal,
  onProgress?: (bytes: number) => void,
): Promise<void> {
  let done = 0
  for (const { digest, from, to } of spansOf({ manifest, index })) {
    const hash = createHash('sha256')
    for (const ref of index.slice(from, to)) {
      signal.throwIfAborted()
      hash.update((await store.read(ref.digest)) ?? '')
      done += ref.length
      onProgress?.(done)
    }
    if (hash.digest('hex') !== digest)
      throw new FleetError('corrupt', `uploaded blob ${digest.slice(0, 12)} does not match its digest`)
  }
}

interface OpenUpload {
  readonly upload: ImageUpload
  readonly idle: NodeJS.Timeout
  requests: number
}

/** The uploads in progress. They are tracked only in memory, so clients must start over after a daemon restart. */
export class ImageUploads {
  readonly #store: UploadStore
  readonly #open = new Map<string, OpenUpload>()

  constructor(store: UploadStore) {
    this.#store = store
  }

  /** Returns the id of a new upload. */
  open(chunks: number): string {
    if (chunks > MAX_CHUNKS)
      throw new FleetError('too-large', `the image has ${chunks} chunks, but the limit is ${MAX_CHUNKS}`)
    const listed = [...this.#open.values()].reduce((sum, { upload }) => sum + upload.chunks, chunks)
    if (this.#open.size >= UPLOAD_LIMITS.open || listed > MAX_CHUNKS)
      throw new FleetError(
        'unavailable',
        `the daemon is busy with ${this.#open.size} other uploads; try again in a few minutes`,
      )
    const id = randomBytes(16).toString('hex')
    const expire = (): void => (entry.requests === 0 ? this.close(id) : undefined)
    const idle = setTimeout(expire, UPLOAD_LIMITS.idleMs).unref()
    const entry: OpenUpload = { upload: new ImageUpload(this.#store, chunks), idle, requests: 0 }
    this.#open.set(id, entry)
    return id
  }

  /** Runs `work` on an open upload, and keeps the upload from expiring meanwhile. */
  async with<T>(id: string, work: (upload: ImageUpload) => Promise<T>): Promise<T> {
    const entry = this.#open.get(id)
    if (entry === undefined)
      throw new FleetError('not-found', 'the upload has expired, or the daemon was restarted; run the command again')
    entry.requests += 1
    try {
      return await work(entry.upload)
    } finally {
      entry.requests -= 1
      if (this.#open.has(id)) entry.idle.refresh()
      else if (entry.requests === 0) entry.upload.release()
    }
  }

  close(id: string): void {
    const entry = this.#open.get(id)
    if (entry === undefined) return
    this.#open.delete(id)
    clearTimeout(entry.idle)
    if (entry.requests === 0) entry.upload.release()
  }
}
