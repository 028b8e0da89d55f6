import * as z from 'zod'
import { decode, encode } from '../codec/codec.ts'
import { NeedsUpgradeError, notUnderstood, valueAt } from '../codec/newer.ts'
import { check } from '../codec/schema.ts'
import { FleetError } from '../errors.ts'
import type { Digest } from '../identity/ids.ts'
import { sha256 } from '../identity/keys.ts'
import { LIMITS } from '../limits.ts'
import { digest, label, repository, tag } from '../statements/fields.ts'
import type { StatementKind } from '../statements/statement.ts'
import { type ChunkRef, decodeEntries, encodeIndex, INDEX_ENTRY_BYTES } from './chunk-index.ts'
import { CHUNK } from './chunker.ts'
import { releaseSchema } from './release.ts'

export * from './chunk-index.ts'

const text = z.string().max(512)

/**
 * An image's build provenance. It holds only values passed explicitly to the builder, so that the same build gives the
 * same digest on any host.
 */
export const provenanceSchema = z.strictObject({
  configRevision: text.optional(),
  appRevision: text.optional(),
  dependencies: z.record(text, text).optional(),
  builder: text.optional(),
  source: text.optional(),
})
export type Provenance = z.infer<typeof provenanceSchema>

/** An image's name: a label, or the repository that it was pushed to. */
export const imageName = z.union([label, repository])
/** An image's version: a label, a registry tag, or `sha256-HEX` if the image was pushed by digest only. */
export const imageVersion = z.union([label, tag])

/** One object of an image of kind `oci`, as its SHA-256 and its size in bytes. */
export const blobSchema = z.tuple([digest, z.number().int().nonnegative().max(Number.MAX_SAFE_INTEGER)])

/**
 * Describes an image, whose digest is the SHA-256 of this manifest. A manifest has no timestamp or signature:
 * publishers sign a separate Endorsement.
 */
export const manifestSchema = z.object({
  /**
   * The manifest format: 2 for a release and 1 for any other image. The separate number makes old daemons reject a
   * release instead of ignoring its run settings.
   */
  format: z.literal([1, 2]),
  name: imageName,
  version: imageVersion,
  /**
   * `tree`: a directory as a canonical tar. `file`: any blob. `oci`: an exact copy of an image pushed to the registry.
   */
  kind: z.enum(['tree', 'file', 'oci']),
  /**
   * For kind `oci` only: the blobs that make up the content, in order. Each is chunked separately, so a blob has the
   * same chunks in every image. The first is the pushed manifest or index.
   */
  blobs: z.array(blobSchema).min(1).max(LIMITS.blobs).optional(),
  /** The size in bytes of the content: the tar, the file, or all the blobs. */
  size: z.number().int().nonnegative().max(Number.MAX_SAFE_INTEGER),
  chunks: z.number().int().nonnegative(),
  /** Digest of the chunk index. */
  index: digest,
  labels: z.record(z.string().max(LIMITS.tagKey), z.string().max(LIMITS.tagValue)),
  provenance: provenanceSchema,
  /** The images that a host's other layers must be running before this image is activated, as layer -> digest. */
  requires: z.record(label, digest),
  /** If true, hosts may not skip this version when updating to a newer one. */
  barrier: z.boolean(),
  /** False if the image cannot be rolled back, e.g. because it migrates state. */
  reversible: z.boolean(),
  release: releaseSchema.optional(),
})
export type Manifest = z.infer<typeof manifestSchema>

/** Whether two images have the same content, whatever their names and run settings. */
export const hasSameFiles = (a: Manifest, b: Manifest): boolean => a.kind === b.kind && a.index === b.index

/** A publisher's signed statement that this image may run in the fleet. */
export const endorsementSchema = z.object({ image: digest })
export type Endorsement = z.infer<typeof endorsementSchema>
export const ENDORSEMENT: StatementKind<Endorsement> = {
  domain: 'fleetd/endorsement/1',
  schema: endorsementSchema,
  maxBytes: LIMITS.endorsement,
}

const sorted = <T>(record: Readonly<Record<string, T>>): Record<string, T> =>
  Object.fromEntries(Object.entries(record).sort(([a], [b]) => (a < b ? -1 : 1)))

/** Returns a copy of a plain value, with the keys of every map sorted and undefined entries removed. */
function canonical(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(canonical)
  if (typeof value !== 'object' || value === null) return value
  const entries = Object.entries(value).filter(([, item]) => item !== undefined)
  return sorted(Object.fromEntries(entries.map(([key, item]) => [key, canonical(item)])))
}

/** Encodes a manifest canonically: fields in this order, map keys sorted, and absent fields omitted. */
export function encodeManifest(manifest: Manifest): Uint8Array {
  const { configRevision, appRevision, dependencies, builder, source } = manifest.provenance
  return encode({
    format: manifest.format,
    name: manifest.name,
    version: manifest.version,
    kind: manifest.kind,
    ...(manifest.blobs === undefined ? {} : { blobs: manifest.blobs }),
    size: manifest.size,
    chunks: manifest.chunks,
    index: manifest.index,
    labels: sorted(manifest.labels),
    provenance: {
      ...(configRevision === undefined ? {} : { configRevision }),
      ...(appRevision === undefined ? {} : { appRevision }),
      ...(dependencies === undefined ? {} : { dependencies: sorted(dependencies) }),
      ...(builder === undefined ? {} : { builder }),
      ...(source === undefined ? {} : { source }),
    },
    requires: sorted(manifest.requires),
    barrier: manifest.barrier,
    reversible: manifest.reversible,
    ...(manifest.release === undefined ? {} : { release: canonical(manifest.release) }),
  })
}

/**
 * Limits on the number of entries in a manifest's maps, to bound validation time. The limit for `dependencies` is
 * higher because some applications have a thousand.
 */
const MAX_ENTRIES = { labels: 256, requires: 256, dependencies: 2048 } as const

function hasTooManyEntries(raw: unknown): boolean {
  const countOf = (map: unknown): number => (typeof map === 'object' && map !== null ? Object.keys(map).length : 0)
  const { labels, requires, provenance } = (raw ?? {}) as Record<string, unknown>
  const { dependencies } = (provenance ?? {}) as Record<string, unknown>
  return (
    countOf(labels) > MAX_ENTRIES.labels ||
    countOf(requires) > MAX_ENTRIES.requires ||
    countOf(dependencies) > MAX_ENTRIES.dependencies
  )
}

/**
 * Verifies and decodes a manifest. Throws `corrupt` if it is malformed or does not match `expected`, and
 * NeedsUpgradeError if it needs a newer fleetd.
 */
export function openManifest(bytes: Uint8Array, expected: Digest): Manifest {
  const actual = sha256(bytes)
  if (actual !== expected)
    throw new FleetError(
      'corrupt',
      `the image manifest is corrupt: expected digest ${expected.slice(0, 12)}, got ${actual.slice(0, 12)}`,
    )
  const raw = decode(bytes, LIMITS.manifest)
  if (hasTooManyEntries(raw))
    throw new FleetError(
      'corrupt',
      `image ${expected.slice(0, 12)}: the manifest has too many labels, requirements or dependencies`,
    )
  const parsed = check(manifestSchema, raw)
  const unknown = parsed.success
    ? undefined
    : (laterFormat(raw) ?? notUnderstood(manifestSchema, raw, [], parsed.issue))
  if (unknown !== undefined) throw new NeedsUpgradeError(`image ${expected.slice(0, 12)}`, unknown)
  if (
    !parsed.success ||
    !hasItsBlobs(parsed.data) ||
    (parsed.data.format === 2) !== (parsed.data.release !== undefined)
  )
    throw new FleetError(
      'corrupt',
      `image ${expected.slice(0, 12)}: the manifest is invalid, or this version of fleetd cannot read it`,
    )
  return parsed.data
}

function laterFormat(raw: unknown): string | undefined {
  const format = valueAt(raw, ['format'])
  const isLater = typeof format === 'number' && format > Math.max(...manifestSchema.shape.format.values)
  return isLater ? `manifest format ${format}` : undefined
}

/**
 * Whether a manifest's blob list is valid. An `oci` image must list distinct blobs whose sizes add up to the image's
 * size. Other kinds must list no blobs.
 */
function hasItsBlobs({ kind, blobs, size }: Manifest): boolean {
  if (kind !== 'oci' || blobs === undefined) return kind !== 'oci' && blobs === undefined
  return (
    new Set(blobs.map(([name]) => name)).size === blobs.length &&
    blobs.reduce((sum, [, length]) => sum + length, 0) === size
  )
}

/** Encodes only the byte range [from, to) of an index. The result is shorter if the index ends before `to`. */
export function indexPart(refs: readonly ChunkRef[], from: number, to: number): Uint8Array {
  const first = Math.floor(from / INDEX_ENTRY_BYTES)
  const some = encodeIndex(refs.slice(first, Math.ceil(to / INDEX_ENTRY_BYTES)))
  return some.subarray(from - first * INDEX_ENTRY_BYTES, to - first * INDEX_ENTRY_BYTES)
}

/** The size of a manifest's index. Throws `too-large` past the limit, or `corrupt` if the chunk count is impossible. */
export function indexBytes(manifest: Manifest): number {
  // Only the last chunk of the content, or of each blob, can be shorter than CHUNK.min.
  const most = Math.ceil(manifest.size / CHUNK.min) + (manifest.blobs?.length ?? 0) + 1
  if (manifest.chunks > most)
    throw new FleetError(
      'corrupt',
      `the manifest of ${manifest.name}:${manifest.version} is invalid: it lists ${manifest.chunks} chunks for ${manifest.size} bytes, but at most ${most} are possible`,
    )
  const bytes = manifest.chunks * INDEX_ENTRY_BYTES
  if (bytes > LIMITS.chunkIndex)
    throw new FleetError(
      'too-large',
      `image ${manifest.name}:${manifest.version} has ${manifest.chunks} chunks, so its chunk index would exceed the limit of ${LIMITS.chunkIndex} bytes`,
    )
  return bytes
}

/** Throws `corrupt` unless the index matches the manifest's digest, and its chunks add up to the manifest's size. */
export function assertIndex(bytes: Uint8Array, manifest: Manifest): void {
  if (sha256(bytes) !== manifest.index)
    throw new FleetError('corrupt', `the chunk index of ${manifest.name}:${manifest.version} does not match its digest`)
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  if (view.byteLength !== manifest.chunks * INDEX_ENTRY_BYTES)
    throw new FleetError(
      'corrupt',
      `the chunk index of ${manifest.name}:${manifest.version} does not have the length given in its manifest`,
    )
  let size = 0
  for (let at = 0; at < view.byteLength; at += INDEX_ENTRY_BYTES) {
    const length = view.getUint32(at + 32)
    if (length < 1 || length > CHUNK.max)
      throw new FleetError(
        'corrupt',
        `the chunk index of ${manifest.name}:${manifest.version} has a chunk of ${length} bytes; expected 1 to ${CHUNK.max}`,
      )
    size += length
  }
  if (size !== manifest.size)
    throw new FleetError(
      'corrupt',
      `the chunks of ${manifest.name}:${manifest.version} add up to ${size} bytes, but its manifest says ${manifest.size}`,
    )
}

/** Verifies and decodes an image's chunk index. Throws like `assertIndex`. */
export function openIndex(bytes: Uint8Array, manifest: Manifest): ChunkRef[] {
  assertIndex(bytes, manifest)
  return decodeEntries(bytes)
}
