import { setMaxListeners } from 'node:events'
import pLimit from 'p-limit'
import { FleetError } from '../../../../protocol/index.ts'
import type { Context } from '../../../context.ts'
import { createMeter, type Meter } from '../../../output/progress.ts'
import { plain } from '../../../output/text.ts'
import { printWarnings } from '../../../output/warnings.ts'
import type { ContentBlob } from '../content.ts'
import { BlobCache } from './blob-cache.ts'
import { type BlobStore, MAX_DOCUMENT_BYTES } from './blobs.ts'
import { Download } from './download.ts'
import { type BlobDescriptor, type ContainerOrigin, MEDIA_TYPE } from './image.ts'
import { parseReference, type Reference } from './reference.ts'
import { type RetryOptions, retrying } from './retry.ts'
import { Session } from './session.ts'

const PARALLEL_DOWNLOADS = 4
const MANIFEST_TYPES = [MEDIA_TYPE.index, MEDIA_TYPE.manifest, MEDIA_TYPE.dockerList, MEDIA_TYPE.dockerManifest].join()

type Kind = 'manifests' | 'blobs'

/** Opens a container image in a registry, using the OCI distribution protocol. */
export async function openRegistry(location: string, store: BlobStore, context: Context): Promise<ContainerOrigin> {
  const reference = parseReference(location)
  const pull = new Pull(reference, store, context)
  try {
    // Never read the root manifest from the cache: its tag may have moved, and the registry must authorize access.
    const root = await pull.manifest(reference.version, MAX_DOCUMENT_BYTES)
    return { root, has: () => true, fetch: (entry, kind) => pull.fetch(entry, kind), close: () => pull.close() }
  } catch (error) {
    await pull.close()
    throw error
  }
}

const mismatch = (version: string): FleetError =>
  new FleetError('corrupt', `the data that the registry sent for ${version} does not match its digest`)

/** Fetches the manifests and blobs of one image, using the cache where possible. */
class Pull {
  private readonly closed = new AbortController()
  private readonly limit = pLimit(PARALLEL_DOWNLOADS)
  private readonly fetches: Promise<unknown>[] = []
  private readonly session: Session
  private readonly cache: BlobCache
  private readonly meter: Meter
  private readonly retry: RetryOptions
  private doneBytes = 0
  private totalBytes = 0

  constructor(
    reference: Reference,
    private readonly store: BlobStore,
    context: Context,
  ) {
    const signal = AbortSignal.any([context.signal, this.closed.signal])
    setMaxListeners(0, signal) // every connection adds an abort listener
    this.session = new Session(reference, context.terminal.env, signal)
    this.cache = new BlobCache(store, context.terminal.env)
    this.meter = createMeter(context, 'downloading')
    const onRetry = (notice: string): void => {
      this.meter.clear()
      if (!context.json) printWarnings(context, [plain(notice)])
    }
    this.retry = { signal, onRetry }
  }

  fetch(descriptor: BlobDescriptor, kind: Kind): Promise<ContentBlob> {
    const fetching = this.find(descriptor, kind)
    this.fetches.push(fetching)
    return fetching
  }

  /** Downloads a manifest. Retries restart instead of resuming, because a manifest is small and its tag can move. */
  manifest(version: string, maxBytes: number): Promise<ContentBlob> {
    return retrying(async () => {
      const response = await this.session.get(`manifests/${version}`, { accept: MANIFEST_TYPES })
      const blob = await this.store.add(response.body, maxBytes)
      const expected = version.startsWith('sha256:') ? version : response.header('docker-content-digest')
      if (expected?.startsWith('sha256:') && expected !== `sha256:${blob.digest}`) throw mismatch(version)
      return blob
    }, this.retry)
  }

  /** Cancels the running downloads and waits for them, so that nothing writes to the store afterwards. */
  async close(): Promise<void> {
    this.closed.abort()
    await Promise.allSettled(this.fetches)
    this.meter.clear()
  }

  private async find(descriptor: BlobDescriptor, kind: Kind): Promise<ContentBlob> {
    const { digest, size } = descriptor
    const blob =
      this.store.get(digest) ??
      (await this.limit(() => this.cache.load(descriptor))) ??
      (await this.download(descriptor, kind))
    if (blob.size !== size)
      throw new FleetError('corrupt', `blob ${digest} is ${blob.size} bytes, but the image lists its size as ${size}`)
    return blob
  }

  private async download(descriptor: BlobDescriptor, kind: Kind): Promise<ContentBlob> {
    const { digest, size } = descriptor
    if (kind === 'blobs') this.totalBytes += size
    const blob = await this.limit(() =>
      kind === 'blobs' ? this.blob(descriptor) : this.manifest(digest, Math.min(size, MAX_DOCUMENT_BYTES)),
    )
    await this.cache.save(blob)
    return blob
  }

  private async blob(descriptor: BlobDescriptor, isSecondTry = false): Promise<ContentBlob> {
    const { digest, size } = descriptor
    const download = new Download({
      ...this.retry,
      size,
      get: headers => this.session.get(`blobs/${digest}`, headers),
      onBytes: count => this.advance(count),
    })
    const blob = await this.store.add(download.bytes(), size)
    if (digest === `sha256:${blob.digest}`) return blob
    if (!download.wasResumed || isSecondTry) throw mismatch(digest)
    // Resuming may have caused the digest mismatch, so download the blob once more from the start.
    this.advance(-blob.size)
    return this.blob(descriptor, true)
  }

  private advance(bytes: number): void {
    this.doneBytes += bytes
    this.meter.update(this.doneBytes, this.totalBytes)
  }
}
