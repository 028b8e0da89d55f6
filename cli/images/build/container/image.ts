import * as z from 'zod'
import { check, FleetError, issueText, LIMITS, type Platform } from '../../../../protocol/index.ts'
import { assertFits } from '../../../../protocol/tree/index.ts'
import type { ContentBlob } from '../content.ts'
import { deployedPlatforms } from '../legacy/earlier-platforms.ts'
import { type BlobStore, MAX_DOCUMENT_BYTES } from './blobs.ts'
import type { PlainLayers } from './layers.ts'
import {
  choosePlatforms,
  hostWarnings,
  type ImageTarget,
  isLinux,
  NO_TARGET,
  namesOf,
  withHostPlatforms,
} from './platforms.ts'

export const MEDIA_TYPE = {
  manifest: 'application/vnd.oci.image.manifest.v1+json',
  index: 'application/vnd.oci.image.index.v1+json',
  config: 'application/vnd.oci.image.config.v1+json',
  layer: 'application/vnd.oci.image.layer.v1.tar',
  dockerManifest: 'application/vnd.docker.distribution.manifest.v2+json',
  dockerList: 'application/vnd.docker.distribution.manifest.list.v2+json',
  dockerConfig: 'application/vnd.docker.container.image.v1+json',
} as const

/** The media types of image configurations. Early versions of Docker pushed them as application/octet-stream. */
const CONFIG_TYPES: readonly string[] = [MEDIA_TYPE.config, MEDIA_TYPE.dockerConfig, 'application/octet-stream']
const MAX_INDEX_DEPTH = 3
const MAX_MANIFESTS = 1024

const word = z.string().regex(/^[\w.-]{0,32}$/)
/** Makes a field optional and treats null as absent, because tools written in Go encode missing values as null. */
const optional = <T>(schema: z.ZodType<T>) =>
  schema
    .nullish()
    .transform(value => value ?? undefined)
    .optional()
const platformSchema = z.object({
  architecture: word.default('unknown'),
  os: word.default('unknown'),
  variant: optional(word),
})

const descriptorSchema = z.object({
  mediaType: z.string().regex(/^[\w.+/-]{1,255}$/),
  digest: z.string().regex(/^sha256:[0-9a-f]{64}$/, 'expected a SHA-256 digest'),
  size: z.number().int().nonnegative(),
  platform: optional(platformSchema),
  artifactType: z.string().nullish(),
  annotations: z.record(z.string(), z.string()).nullish(),
})
export type BlobDescriptor = z.infer<typeof descriptorSchema>

export const indexSchema = z.object({ manifests: z.array(descriptorSchema).max(MAX_MANIFESTS).nullable() })
export const manifestSchema = z.object({
  config: descriptorSchema,
  layers: z
    .array(descriptorSchema)
    .max(LIMITS.blobs)
    .nullable()
    .transform(layers => layers ?? []),
  annotations: descriptorSchema.shape.annotations,
})
const rootfsSchema = z.object({ rootfs: z.object({ diff_ids: z.array(z.string()).nullish() }) })

/** The archive or registry from which a container image is read. */
export interface ContainerOrigin {
  /** The manifest or index of the image. */
  readonly root: ContentBlob
  /** Whether a manifest is available. An archive's index may list platforms that the archive does not contain. */
  has(descriptor: BlobDescriptor): boolean
  /** Whether a manifest's configuration and layers are available. An archive may contain only the manifest. */
  isComplete?(descriptor: BlobDescriptor): Promise<boolean>
  /**
   * The digest of the archive's first manifest with the requested name. fleetctl 0.2 used only that manifest and
   * ignored the other platforms, so the digest is needed to reproduce releases built by 0.2.
   */
  readonly firstNamed?: string | undefined
  /** Fetches a manifest or blob. Throws if its bytes do not match the digest. */
  fetch(descriptor: BlobDescriptor, kind: 'manifests' | 'blobs'): Promise<ContentBlob>
  /** Ends the fetches that are still running. */
  close?(): Promise<void>
}

/** One platform's image, before its layers have been fetched. */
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

const isIndex = (raw: unknown): boolean => typeof raw === 'object' && raw !== null && 'manifests' in raw

function isArtifact(raw: unknown): boolean {
  const type = manifestSchema.safeParse(raw).data?.config.mediaType
  return type !== undefined && !CONFIG_TYPES.includes(type)
}

/** Whether an index entry is an image, as opposed to an attestation, a signature or a build cache. */
export const isImageEntry = ({ mediaType, artifactType, annotations }: BlobDescriptor): boolean =>
  /manifest|index/.test(mediaType) &&
  (!artifactType || CONFIG_TYPES.includes(artifactType)) &&
  annotations?.['vnd.docker.reference.type'] !== 'attestation-manifest' &&
  annotations?.['io.containerd.manifest.subject'] === undefined

/**
 * Collects the blobs of the wanted platforms. The first blob is the image's manifest or, if there are several
 * platforms, a newly built index.
 */
export async function collectImage(
  origin: ContainerOrigin,
  store: BlobStore,
  plain: PlainLayers,
  wanted: readonly string[] | undefined,
  target: ImageTarget = NO_TARGET,
): Promise<{ blobs: ContentBlob[]; warnings: string[] }> {
  const { images, fetched, warnings } = await fetchImages(origin, store, wanted, target).finally(() => origin.close?.())
  const unpacked: UnpackedImage[] = []
  for (const image of images) unpacked.push(await unpackImage(image, fetched, store, plain))
  const index = { schemaVersion: 2, mediaType: MEDIA_TYPE.index, manifests: unpacked.map(image => image.descriptor) }
  const blobs = [...(images.length > 1 ? [await addJson(store, index)] : []), ...unpacked.flatMap(image => image.blobs)]
  return { blobs: [...new Map(blobs.map(blob => [blob.digest, blob])).values()], warnings }
}

async function fetchImages(
  origin: ContainerOrigin,
  store: BlobStore,
  wanted: readonly string[] | undefined,
  target: ImageTarget,
): Promise<{ images: Image[]; fetched: Map<string, ContentBlob>; warnings: string[] }> {
  const { chosen, warnings } = await choose(origin, store, wanted, target)
  const images: Image[] = []
  for (const descriptor of chosen) images.push(await readImage(origin, store, descriptor))
  const layers = [...new Map(images.flatMap(image => image.layers).map(layer => [layer.digest, layer])).values()]
  if (layers.length + 2 * images.length >= LIMITS.blobs)
    throw new FleetError(
      'too-large',
      `the image has over ${LIMITS.blobs} objects (layers, manifests and configurations); choose fewer platforms with ?platform=`,
    )
  assertFits(
    layers.reduce((sum, { size }) => sum + size, 0),
    'the size of its layers',
  )
  const blobs = await Promise.all(layers.map(layer => origin.fetch(layer, 'blobs')))
  return { images, fetched: new Map(blobs.map(blob => [`sha256:${blob.digest}`, blob])), warnings }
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
      `the image's manifest has ${layers.length} layers, but its configuration lists ${diffIds.length}; build the image again`,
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

async function listImages(
  origin: ContainerOrigin,
  store: BlobStore,
  blob: ContentBlob,
  { depth, visited }: { readonly depth: number; readonly visited: Set<string> },
): Promise<Offer[]> {
  const raw = await store.json(blob, 'the manifest')
  if (depth > 0 && isArtifact(raw)) return []
  if (!isIndex(raw)) return [(await readImage(origin, store, describe(MEDIA_TYPE.manifest, blob))).descriptor]
  const offers: Offer[] = []
  for (const entry of parseAs(indexSchema, raw, 'the image index').manifests ?? []) {
    if (visited.has(entry.digest) || !isImageEntry(entry) || !origin.has(entry)) continue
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

/**
 * Lists the per-platform images whose blobs are all present. If no Linux image is complete, lists the incomplete images
 * too, so that a later step fails with an error that names the missing blob.
 */
async function offersOf(origin: ContainerOrigin, store: BlobStore): Promise<Offer[]> {
  const listed = await listImages(origin, store, origin.root, { depth: 0, visited: new Set() })
  const complete: Offer[] = []
  for (const offer of listed) if ((await origin.isComplete?.(offer)) ?? true) complete.push(offer)
  return complete.some(isLinux) ? complete : listed
}

async function choose(
  origin: ContainerOrigin,
  store: BlobStore,
  wanted: readonly string[] | undefined,
  { hosts, currentBlobs }: ImageTarget,
): Promise<{ chosen: Offer[]; warnings: string[] }> {
  const offered = await offersOf(origin, store)
  const best = choosePlatforms(offered, wanted)
  const deployed = await deployedPlatforms({
    offered: offered.filter(({ digest }) => digest === (origin.firstNamed ?? digest)),
    wanted,
    chosen: best,
    currentBlobs,
    configOf: async offer => (await readImage(origin, store, offer)).config.digest,
  })
  const chosen = withHostPlatforms(offered, deployed ?? best, wanted === undefined ? hosts : [])
  const kept = namesOf(chosen).join(' and ')
  const warnings = hostWarnings(chosen, hosts)
  if (deployed !== undefined)
    warnings.push(
      `fleetctl selected ${kept} from the image to match the platforms of the current release; to deploy ${namesOf(best).join(' and ')} instead, ` +
        'name each platform with its variant, as in ?platform=linux/amd64/v1,linux/arm/v7',
    )
  else if (wanted === undefined && namesOf(offered.filter(isLinux)).length > namesOf(chosen).length)
    warnings.push(
      `the image has several platforms, and fleetctl kept only ${kept}; to choose others, add ?platform=OS/ARCH to the source`,
    )
  return { chosen, warnings }
}

async function readImage(origin: ContainerOrigin, store: BlobStore, entry: BlobDescriptor): Promise<Image> {
  const manifest = await origin.fetch(entry, 'manifests')
  const raw = await store.json(manifest, 'the manifest')
  const { schemaVersion, mediaType } = parseAs(headSchema, raw, 'the manifest')
  if (schemaVersion !== 2 || isIndex(raw))
    throw new FleetError(
      'bad-input',
      "the image's manifest is in an unsupported format; push the image again with a current tool",
    )
  const { config, layers, annotations } = parseAs(manifestSchema, raw, 'the manifest')
  if (!CONFIG_TYPES.includes(config.mediaType))
    throw new FleetError(
      'bad-input',
      `the source is not a container image, but an artifact of type ${config.mediaType}`,
    )
  if (config.size > MAX_DOCUMENT_BYTES)
    throw new FleetError('too-large', `the image configuration exceeds the size limit of ${MAX_DOCUMENT_BYTES} bytes`)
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
