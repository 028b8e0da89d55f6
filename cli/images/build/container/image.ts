import pLimit from 'p-limit'
import * as z from 'zod'
import { check, FleetError, issueText, LIMITS } from '../../../../protocol/index.ts'
import { assertFits } from '../../../../protocol/tree/index.ts'
import type { ContentBlob } from '../content.ts'
import { type BlobStore, MAX_DOCUMENT_BYTES } from './blobs.ts'
import type { PlainLayers } from './layers.ts'

export const MEDIA_TYPE = {
  manifest: 'application/vnd.oci.image.manifest.v1+json',
  index: 'application/vnd.oci.image.index.v1+json',
  config: 'application/vnd.oci.image.config.v1+json',
  layer: 'application/vnd.oci.image.layer.v1.tar',
  dockerManifest: 'application/vnd.docker.distribution.manifest.v2+json',
  dockerList: 'application/vnd.docker.distribution.manifest.list.v2+json',
  dockerConfig: 'application/vnd.docker.container.image.v1+json',
} as const

/** What is kept of a multi-platform image. It is the same on every caller's machine. */
const DEFAULT_PLATFORMS = ['linux/amd64', 'linux/arm64']
const MAX_INDEX_DEPTH = 3
const MAX_MANIFESTS = 1024
const PARALLEL_DOWNLOADS = 4

const word = z.string().regex(/^[\w.-]{0,32}$/)
const platformSchema = z.object({ architecture: word, os: word, variant: word.optional() })
type Platform = z.infer<typeof platformSchema>

const descriptorSchema = z.object({
  mediaType: z.string().regex(/^[\w.+/-]{1,255}$/),
  digest: z.string().regex(/^sha256:[0-9a-f]{64}$/, 'expected a SHA-256 digest'),
  size: z.number().int().nonnegative(),
  platform: platformSchema.optional(),
  annotations: z.record(z.string(), z.string()).nullish(),
})
export type BlobDescriptor = z.infer<typeof descriptorSchema>

export const indexSchema = z.object({ manifests: z.array(descriptorSchema).max(MAX_MANIFESTS).nullable() })
const manifestSchema = z.object({
  config: descriptorSchema,
  layers: z.array(descriptorSchema).max(LIMITS.blobs),
  annotations: descriptorSchema.shape.annotations,
})
const rootfsSchema = z.object({ rootfs: z.object({ diff_ids: z.array(z.string()).nullish() }) })

/** An archive or a registry. */
export interface ContainerOrigin {
  /** The manifest or index of the image. */
  readonly root: ContentBlob
  /** False for a platform that an archive lists and does not hold. */
  has(descriptor: BlobDescriptor): boolean
  /** Throws unless the bytes match the digest. */
  fetch(descriptor: BlobDescriptor, kind: 'manifests' | 'blobs'): Promise<ContentBlob>
}

/** One platform's image, without its layers yet. */
interface Image {
  readonly descriptor: BlobDescriptor & { readonly platform: Platform }
  readonly config: ContentBlob
  readonly layers: readonly BlobDescriptor[]
  readonly annotations: BlobDescriptor['annotations']
}

export function parseAs<T>(schema: z.ZodType<T>, raw: unknown, what: string): T {
  const parsed = check(schema, raw)
  if (!parsed.success) throw new FleetError('corrupt', `${what} is malformed: ${issueText(parsed.issue)}`)
  return parsed.data
}

export const describe = (mediaType: string, { digest, size }: ContentBlob): BlobDescriptor => ({
  mediaType,
  digest: `sha256:${digest}`,
  size,
})

export const addJson = (store: BlobStore, value: unknown): Promise<ContentBlob> =>
  store.add([Buffer.from(JSON.stringify(value))])

export function parsePlatforms(text: string): string[] {
  const platforms = text.split(',').map(each => each.trim().replace(/^(?!linux\/)/, 'linux/'))
  if (platforms.every(each => /^linux\/\w+(\/v[\d.]+)?$/.test(each))) return platforms
  throw new FleetError('bad-input', 'expected Linux platforms after ?platform=, such as linux/amd64,linux/arm/v7')
}

const nameOf = ({ os, architecture, variant }: Platform): string =>
  [os, architecture, variant].filter(Boolean).join('/')
const matches = (platform: Platform, wanted: string): boolean => `${nameOf(platform)}/`.startsWith(`${wanted}/`)
const isIndex = (raw: unknown): boolean => typeof raw === 'object' && raw !== null && 'manifests' in raw

/** The objects of the wanted platforms, the root first. One platform gives its manifest, several give a new index. */
export async function collectImage(
  origin: ContainerOrigin,
  store: BlobStore,
  plain: PlainLayers,
  wanted: readonly string[] | undefined,
): Promise<{ blobs: ContentBlob[]; warnings: string[] }> {
  const offered = await listImages(origin, store, origin.root, { depth: 0, visited: new Set() })
  const images: Image[] = []
  for (const descriptor of choose(offered, wanted)) images.push(await readImage(origin, store, descriptor))
  const layers = [...new Map(images.flatMap(image => image.layers).map(layer => [layer.digest, layer])).values()]
  if (layers.length + 2 * images.length >= LIMITS.blobs)
    throw new FleetError('too-large', `it has over ${LIMITS.blobs} objects; choose fewer platforms with ?platform=`)
  assertFits(
    layers.reduce((sum, { size }) => sum + size, 0),
    'the size of its layers',
  )
  const fetched = await fetchLayers(origin, layers)
  const unpacked: UnpackedImage[] = []
  for (const image of images) unpacked.push(await unpackImage(image, fetched, store, plain))
  const manifests = unpacked.map(image => image.descriptor)
  const index = { schemaVersion: 2, mediaType: MEDIA_TYPE.index, manifests }
  const blobs = [...(images.length > 1 ? [await addJson(store, index)] : []), ...unpacked.flatMap(image => image.blobs)]
  const kept = manifests.map(({ platform }) => nameOf(platform))
  const isNarrowed = wanted === undefined && offered.filter(isLinux).length > images.length
  return {
    blobs: [...new Map(blobs.map(blob => [blob.digest, blob])).values()],
    warnings: isNarrowed ? [`kept only ${kept.join(' and ')} of the image; choose others with ?platform=`] : [],
  }
}

interface UnpackedImage {
  readonly descriptor: Image['descriptor']
  /** The manifest, the configuration and the layers. */
  readonly blobs: readonly ContentBlob[]
}

/** Writes a manifest for the uncompressed layers. The configuration is untouched, so the image ID stays the same. */
async function unpackImage(
  { descriptor, config, layers, annotations }: Image,
  fetched: ReadonlyMap<string, ContentBlob>,
  store: BlobStore,
  plain: PlainLayers,
): Promise<UnpackedImage> {
  const what = 'the image configuration'
  const diffIds = parseAs(rootfsSchema, await store.json(config, what), what).rootfs.diff_ids ?? []
  if (diffIds.length !== layers.length)
    throw new FleetError(
      'corrupt',
      `its manifest has ${layers.length} layers and its configuration ${diffIds.length}; build the image again`,
    )
  const tars: ContentBlob[] = []
  for (const [at, { digest }] of layers.entries()) tars.push(await plain.tarOf(fetched.get(digest)!, diffIds[at]!))
  const manifest = await addJson(store, {
    schemaVersion: 2,
    mediaType: MEDIA_TYPE.manifest,
    config: describe(MEDIA_TYPE.config, config),
    layers: tars.map(tar => describe(MEDIA_TYPE.layer, tar)),
    annotations: annotations ?? undefined,
  })
  return {
    descriptor: { ...describe(MEDIA_TYPE.manifest, manifest), platform: descriptor.platform },
    blobs: [manifest, config, ...tars],
  }
}

type Offer = Image['descriptor']
const isLinux = ({ platform }: Offer): boolean => platform.os === 'linux'

async function listImages(
  origin: ContainerOrigin,
  store: BlobStore,
  blob: ContentBlob,
  { depth, visited }: { readonly depth: number; readonly visited: Set<string> },
): Promise<Offer[]> {
  const raw = await store.json(blob, 'the manifest')
  if (!isIndex(raw)) return [(await readImage(origin, store, describe(MEDIA_TYPE.manifest, blob))).descriptor]
  const offers: Offer[] = []
  for (const entry of parseAs(indexSchema, raw, 'the image index').manifests ?? []) {
    if (visited.has(entry.digest) || !origin.has(entry)) continue
    visited.add(entry.digest)
    if (depth >= MAX_INDEX_DEPTH || visited.size > MAX_MANIFESTS)
      throw new FleetError('too-large', 'the image index is nested too deeply or lists too many images')
    const { platform, mediaType } = entry
    const isNested = mediaType === MEDIA_TYPE.index || mediaType === MEDIA_TYPE.dockerList
    if (platform !== undefined && !isNested) offers.push({ ...entry, platform })
    else {
      const nested = await origin.fetch(entry, 'manifests')
      offers.push(...(await listImages(origin, store, nested, { depth: depth + 1, visited })))
    }
  }
  return offers
}

function choose(offered: readonly Offer[], wanted: readonly string[] | undefined): Offer[] {
  const linux = offered.filter(isLinux)
  const first = (name: string): Offer[] => linux.filter(({ platform }) => matches(platform, name)).slice(0, 1)
  const missing = linux.length === 0 ? 'Linux' : wanted?.find(name => first(name).length === 0)
  if (missing !== undefined) {
    const names = offered.map(({ platform }) => nameOf(platform)).filter(name => name !== 'unknown/unknown')
    throw new FleetError(
      'bad-input',
      `it has no image for ${missing}; its platforms are: ${names.join(', ') || 'none'}`,
    )
  }
  const chosen = new Set((wanted ?? DEFAULT_PLATFORMS).flatMap(first))
  return chosen.size === 0 ? linux : linux.filter(offer => chosen.has(offer))
}

async function readImage(origin: ContainerOrigin, store: BlobStore, entry: BlobDescriptor): Promise<Image> {
  const manifest = await origin.fetch(entry, 'manifests')
  const raw = await store.json(manifest, 'the manifest')
  const { schemaVersion, mediaType } = parseAs(headSchema, raw, 'the manifest')
  if (schemaVersion !== 2 || isIndex(raw))
    throw new FleetError('bad-input', 'its manifest is in an unsupported format; push it again with a current tool')
  const { config, layers, annotations } = parseAs(manifestSchema, raw, 'the manifest')
  if (config.mediaType !== MEDIA_TYPE.config && config.mediaType !== MEDIA_TYPE.dockerConfig)
    throw new FleetError('bad-input', `it is not a container image, but an artifact of type ${config.mediaType}`)
  if (config.size > MAX_DOCUMENT_BYTES)
    throw new FleetError('too-large', `the image configuration is over ${MAX_DOCUMENT_BYTES} bytes`)
  const configBlob = await origin.fetch(config, 'blobs')
  const what = 'the image configuration'
  const platform = entry.platform ?? parseAs(platformSchema, await store.json(configBlob, what), what)
  const descriptor = { ...describe(mediaType ?? MEDIA_TYPE.manifest, manifest), platform }
  return { descriptor, config: configBlob, layers, annotations }
}

const headSchema = z.object({
  schemaVersion: z.number(),
  mediaType: z.enum([MEDIA_TYPE.manifest, MEDIA_TYPE.dockerManifest]).optional(),
})

async function fetchLayers(
  origin: ContainerOrigin,
  layers: readonly BlobDescriptor[],
): Promise<Map<string, ContentBlob>> {
  const limit = pLimit(PARALLEL_DOWNLOADS)
  try {
    const blobs = await Promise.all(layers.map(layer => limit(() => origin.fetch(layer, 'blobs'))))
    return new Map(blobs.map(blob => [`sha256:${blob.digest}`, blob]))
  } finally {
    limit.clearQueue()
  }
}
