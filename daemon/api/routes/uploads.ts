import {
  type Built,
  encodeIndex,
  FleetError,
  type Manifest,
  openManifest,
  sha256,
  toDocument,
  UPLOAD_LIMITS,
  type UPLOAD_ROUTES,
} from '../../../protocol/index.ts'
import { ImageUploads, mib, parseIndexPart, type StoredImage } from '../../../rollout/index.ts'
import { allowHeapGrowth } from '../../base/heap-headroom.ts'
import type { Retention } from '../../images/index.ts'
import type { ServerDeps } from '../deps.ts'
import { type Handlers, recycleBody } from '../http/index.ts'
import { findInFleet } from './image-lookup.ts'

/** Routes through which a client uploads an image that it has built from its own files. */
export function uploadHandlers(deps: ServerDeps): Handlers<keyof typeof UPLOAD_ROUTES> {
  const { trust } = deps.cluster
  const { store, images, retention } = deps.images
  const uploads = new ImageUploads(store)
  /** Fetches a source image's missing chunks, because at first only this daemon will offer the new image to peers. */
  async function complete(
    source: StoredImage,
    update: (progress: { done: number; total: number }) => Promise<void>,
    signal: AbortSignal,
  ): Promise<void> {
    if (images.heldChunks(source) < source.index.length)
      await images.fetch(source.digest, { signal, onProgress: ({ done, total }) => void update({ done, total }) })
  }
  return {
    async 'POST /v1/uploads/missing'({ body }) {
      return { missing: parseIndexPart(body).flatMap(({ digest }, position) => (store.has(digest) ? [] : [position])) }
    },
    async 'POST /v1/uploads/open'({ body }) {
      trust.demand()
      if (body.spareBytes !== undefined) await assertSpareRoom(retention, body.spareBytes)
      return { id: uploads.open(body.chunks) }
    },
    'POST /v1/uploads/:id/index': ({ params, body }) =>
      uploads.with(params.id, async upload => {
        const missing = upload.appendIndex(body)
        if (upload.hasIndex) await makeRoom(retention, upload.missingBytes)
        return { missing }
      }),
    async 'POST /v1/uploads/:id/chunks'({ params, body }) {
      if (body.byteLength > UPLOAD_LIMITS.batchBytes / 2) allowHeapGrowth()
      await uploads.with(params.id, upload => upload.put(body))
      recycleBody(body)
      return {}
    },
    'POST /v1/uploads/:id/commit': ({ params, body }, update, signal) =>
      uploads.with(params.id, async upload => {
        const manifest = parseManifest(body.manifest)
        const index = await upload.verify(manifest, signal, done => void update({ done, total: manifest.size }))
        const image = await images.add(body.manifest, index)
        uploads.close(params.id)
        return builtOf(image, upload.newChunks)
      }),
    'POST /v1/uploads/:id/cancel'({ params }) {
      uploads.close(params.id)
      return {}
    },
    async 'GET /v1/uploads/source'({ query }, _update, signal) {
      trust.demand()
      const { digest, manifest } = await findInFleet(images, query.image, signal)
      return { digest, manifest }
    },
    async 'POST /v1/uploads/base'({ body }, update, signal) {
      trust.demand()
      return retention.during(body.source, async () => {
        const source = await findInFleet(images, body.source, signal)
        if (body.fetch) await complete(source, update, signal)
        return { index: toDocument(encodeIndex(source.index)) }
      })
    },
    async 'POST /v1/uploads/reuse'({ body }, update, signal) {
      trust.demand()
      const manifest = parseManifest(body.manifest)
      return retention.during(body.source, async () => {
        const source = await findInFleet(images, body.source, signal)
        assertSameContent(manifest, source)
        await complete(source, update, signal)
        return builtOf(await images.add(body.manifest, encodeIndex(source.index)), 0)
      })
    },
  }
}

const parseManifest = (bytes: Uint8Array): Manifest => openManifest(bytes, sha256(bytes))

function builtOf({ digest, manifest: { name, version, size, chunks } }: StoredImage, newChunks: number): Built {
  return { digest, name, version, size, chunks, newChunks }
}

function assertSameContent(manifest: Manifest, source: StoredImage): void {
  const contentOf = ({ kind, size, chunks, index, blobs }: Manifest): string =>
    JSON.stringify([kind, size, chunks, index, blobs])
  if (contentOf(manifest) !== contentOf(source.manifest))
    throw new FleetError(
      'bad-input',
      `cannot create the image: the uploaded manifest does not describe the content of its source image ${source.digest.slice(0, 12)}`,
    )
}

async function assertSpareRoom(retention: Retention, bytes: number): Promise<void> {
  const { used, quota, free, minFree } = await retention.space()
  if (bytes > Math.min(quota - used, free - minFree))
    throw new FleetError(
      'no-space',
      `cannot start the upload: the image store does not have the requested ${mib(bytes)} free (spareBytes); omit spareBytes to let the daemon remove unused images to make room`,
    )
}

/**
 * Frees space for an upload, or throws `no-space` before the client sends any chunk. The store still checks for free
 * space on each write.
 */
async function makeRoom(retention: Retention, bytes: number): Promise<void> {
  if (bytes === 0) return
  const { used, quota, free, minFree } = await retention.space()
  // Evict other images only if the upload would fit into an empty store.
  if (bytes <= Math.min(quota, used + free - minFree) && (await retention.makeRoom(bytes))) return
  const limit =
    used + bytes > quota
      ? `the store uses ${mib(used)} of its quota of ${mib(quota)}; raise --quota`
      : `the disk has ${mib(free)} left, and --min-free reserves ${mib(minFree)}; free some space`
  throw new FleetError(
    'no-space',
    `the daemon has no room for ${mib(bytes)} of new chunks: ${limit}, or remove an image ("fleetctl image list")`,
  )
}
