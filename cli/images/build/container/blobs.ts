import { createHash } from 'node:crypto'
import { createReadStream, createWriteStream, openSync, renameSync } from 'node:fs'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { type Digest, FleetError, parseJson } from '../../../../protocol/index.ts'
import type { ContentBlob } from '../content.ts'

/** The maximum size of a manifest, index or image configuration. It matches what registries accept for manifests. */
export const MAX_DOCUMENT_BYTES = 4 * 1024 * 1024

/** Temporary files, each named by the digest of the bytes that were written to it. */
export interface BlobStore {
  add(bytes: AsyncIterable<Uint8Array> | Iterable<Uint8Array>, maxBytes?: number): Promise<ContentBlob>
  get(digest: string): ContentBlob | undefined
  pathOf(blob: ContentBlob): string
  /** Parses a blob as JSON. `what` describes the blob in error messages. */
  json(blob: ContentBlob, what: string): Promise<unknown>
  /** Cancels the running writes, and removes the files. */
  close(): Promise<void>
}

export async function createBlobStore(interrupted: AbortSignal): Promise<BlobStore> {
  const directory = await mkdtemp(join(tmpdir(), 'fleetctl-image-'))
  const blobs = new Map<string, ContentBlob>()
  const closed = new AbortController()
  const signal = AbortSignal.any([interrupted, closed.signal])
  let files = 0
  return {
    async add(bytes, maxBytes = Number.POSITIVE_INFINITY) {
      const partial = join(directory, `partial-${files++}`)
      const hash = createHash('sha256')
      let size = 0
      async function* measured(): AsyncIterable<Uint8Array> {
        for await (const piece of bytes) {
          size += piece.byteLength
          if (size > maxBytes)
            throw new FleetError(
              'too-large',
              `a blob or manifest of the image is larger than the expected ${maxBytes} bytes`,
            )
          hash.update(piece)
          yield piece
        }
      }
      // Files are created and renamed synchronously, so that none appears while `close` removes the directory.
      try {
        signal.throwIfAborted()
        await pipeline(measured(), createWriteStream(partial, { fd: openSync(partial, 'w') }), { signal })
        signal.throwIfAborted()
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error
        throw new FleetError('no-space', `${tmpdir()} is full; free some space, or set TMPDIR`)
      }
      const digest = hash.digest('hex') as Digest
      const path = join(directory, digest)
      renameSync(partial, path)
      const blob = { digest, size, bytes: () => createReadStream(path) }
      blobs.set(`sha256:${digest}`, blob)
      return blob
    },
    get: digest => blobs.get(digest),
    pathOf: ({ digest }) => join(directory, digest),
    async json({ digest, size }, what) {
      if (size > MAX_DOCUMENT_BYTES)
        throw new FleetError('too-large', `${what} exceeds the size limit of ${MAX_DOCUMENT_BYTES} bytes`)
      const json = parseJson(await readFile(join(directory, digest), 'utf8'))
      if (json === undefined) throw new FleetError('corrupt', `${what} is not JSON`)
      return json
    },
    close() {
      closed.abort()
      return rm(directory, { recursive: true, force: true })
    },
  }
}
