import { isUtf8 } from 'node:buffer'
import * as z from 'zod'
import { check, FleetError, fields, issueText, parseJson } from '../../protocol/index.ts'

/** Size limit for a manifest or index. The distribution-spec ("Pushing Manifests") asks for at least 4 MiB. */
export const MAX_DOCUMENT_BYTES = 4 * 1024 * 1024

/**
 * Limits on the nesting depth and number of values in a JSON document. For comparison, an OCI index of 500 annotated
 * manifests has about 10,000 values.
 */
const MAX_DEPTH = 16
const MAX_VALUES = 64 * 1024

const annotations = fields.recordOf(z.string(), z.string(), 1024).optional()

/** A reference to a blob or manifest (image-spec, descriptor.md). */
const descriptorSchema = z.object({
  mediaType: z.string().max(255),
  /**
   * A digest in the form `ALGORITHM:ENCODED`. Any algorithm parses, but fleetd stores only sha256 and sha512 content.
   */
  digest: z.string().regex(/^[a-z0-9]+(?:[+._-][a-z0-9]+)*:[a-zA-Z0-9=_-]{1,256}$/, 'expected a digest'),
  size: z.number().int().nonnegative().max(Number.MAX_SAFE_INTEGER),
  urls: z.array(z.string()).max(64).optional(),
  artifactType: z.string().max(255).optional(),
  annotations,
})
export type OciDescriptor = z.infer<typeof descriptorSchema>

const common = {
  schemaVersion: z.literal(2),
  mediaType: z.string().max(255).optional(),
  artifactType: z.string().max(255).optional(),
  subject: descriptorSchema.optional(),
  annotations,
}
/** An OCI image manifest (image-spec, manifest.md). Docker's schema 2 has the same shape. */
const manifestSchema = z.object({
  ...common,
  config: descriptorSchema,
  layers: z.array(descriptorSchema).max(4096),
})
/** An OCI image index (image-spec, image-index.md). Docker's manifest list has the same shape. */
const indexSchema = z.object({ ...common, manifests: z.array(descriptorSchema).max(4096) })

export const MEDIA_TYPE = {
  manifest: 'application/vnd.oci.image.manifest.v1+json',
  index: 'application/vnd.oci.image.index.v1+json',
  dockerManifest: 'application/vnd.docker.distribution.manifest.v2+json',
  dockerList: 'application/vnd.docker.distribution.manifest.list.v2+json',
} as const
const MANIFESTS: readonly string[] = [MEDIA_TYPE.manifest, MEDIA_TYPE.dockerManifest]
const INDEXES: readonly string[] = [MEDIA_TYPE.index, MEDIA_TYPE.dockerList]

/** The fields of an OCI manifest or index that a registry needs. */
export interface OciDocument {
  readonly mediaType: string
  /** The config and the layers, all of which must be present. */
  readonly blobs: readonly OciDescriptor[]
  /** The manifests of an index, some of which may be absent. */
  readonly manifests: readonly OciDescriptor[]
  readonly subject: OciDescriptor | undefined
  /** The artifact type shown in the referrers list. For a manifest, it defaults to the config's media type. */
  readonly artifactType: string | undefined
  readonly annotations: Readonly<Record<string, string>> | undefined
}

/** Parses an OCI manifest or index. Throws `bad-input` or `too-large`. */
export function parseDocument(bytes: Uint8Array): OciDocument {
  if (bytes.byteLength > MAX_DOCUMENT_BYTES)
    throw new FleetError(
      'too-large',
      `a manifest of ${bytes.byteLength} bytes is over the limit of ${MAX_DOCUMENT_BYTES}`,
    )
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  assertWithinLimits(buffer)
  const raw = isUtf8(buffer) ? parseJson(buffer.toString()) : undefined
  if (raw === undefined) throw new FleetError('bad-input', 'the manifest is not JSON')
  if (typeof raw !== 'object' || raw === null) throw new FleetError('bad-input', 'the manifest is not a JSON object')
  // Reject a document that could be read as either a manifest or an index (CVE-2021-41190).
  if ('manifests' in raw && ('layers' in raw || 'config' in raw))
    throw new FleetError('bad-input', 'the manifest is ambiguous: it has "manifests" as well as "layers" or "config"')
  return 'manifests' in raw ? asIndex(raw) : asManifest(raw)
}

/**
 * Throws `bad-input` for JSON with too much nesting or too many values. Such JSON is cheap to send, but parsing it
 * would block the event loop for most of a second. This function only counts delimiters outside strings, and leaves
 * syntax checking to `JSON.parse`.
 */
function assertWithinLimits(bytes: Buffer): void {
  let depth = 0
  let values = 0
  // Read the length once: V8 does not hoist a Buffer's getter, so reading it in the loop is ten times slower.
  const { length } = bytes
  for (let at = 0; at < length; at++) {
    const byte = bytes[at]!
    if (byte < QUOTE) continue // fast path: a document may be nearly all whitespace
    if (byte === QUOTE) {
      at = endOfString(bytes, at)
      if (at < 0) throw new FleetError('bad-input', 'the manifest is not JSON')
    } else if (byte === OPEN_LIST || byte === OPEN_MAP) {
      depth += 1
      values += 1
      if (depth > MAX_DEPTH) throw new FleetError('bad-input', `the manifest is nested deeper than ${MAX_DEPTH} levels`)
    } else if (byte === CLOSE_LIST || byte === CLOSE_MAP) depth -= 1
    else if (byte === COMMA) values += 1
    if (values > MAX_VALUES) throw new FleetError('bad-input', `the manifest has more than ${MAX_VALUES} JSON values`)
  }
}

const QUOTE = 0x22
const COMMA = 0x2c
const OPEN_LIST = 0x5b
const BACKSLASH = 0x5c
const CLOSE_LIST = 0x5d
const OPEN_MAP = 0x7b
const CLOSE_MAP = 0x7d

/** Finds the closing quote of the JSON string that opens at `start`, or -1. */
function endOfString(bytes: Buffer, start: number): number {
  for (let end = bytes.indexOf(QUOTE, start + 1); ; end = bytes.indexOf(QUOTE, end + 1)) {
    let escapes = 0
    while (end > 0 && bytes[end - 1 - escapes] === BACKSLASH) escapes += 1
    if (end < 0 || escapes % 2 === 0) return end
  }
}

function asIndex(raw: object): OciDocument {
  const { mediaType = MEDIA_TYPE.index, manifests, subject, artifactType, annotations } = checked(indexSchema, raw)
  if (!INDEXES.includes(mediaType))
    throw new FleetError('bad-input', `${mediaType} is not the media type of an index; use ${INDEXES.join(' or ')}`)
  return { mediaType, blobs: [], manifests, subject, artifactType, annotations }
}

function asManifest(raw: object): OciDocument {
  const document = checked(manifestSchema, raw)
  const { mediaType = MEDIA_TYPE.manifest, config, layers, subject, artifactType, annotations } = document
  if (!MANIFESTS.includes(mediaType))
    throw new FleetError('bad-input', `${mediaType} is not the media type of a manifest; use ${MANIFESTS.join(' or ')}`)
  return {
    mediaType,
    blobs: [config, ...layers],
    manifests: [],
    subject,
    artifactType: artifactType ?? config.mediaType,
    annotations,
  }
}

function checked<T>(schema: z.ZodType<T>, raw: unknown): T {
  const found = check(schema, raw)
  if (!found.success) throw new FleetError('bad-input', `the manifest is malformed: ${issueText(found.issue)}`)
  return found.data
}
