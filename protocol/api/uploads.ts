import * as z from 'zod'
import { INDEX_ENTRY_BYTES, manifestSchema } from '../images/manifest.ts'
import { LIMITS } from '../limits.ts'
import { counter, digest } from '../statements/fields.ts'
import { document, imageRef, list } from './fields.ts'
import { builtSchema, progressSchema } from './images.ts'
import type { Route } from './route.ts'

export const UPLOAD_LIMITS = {
  /** The maximum number of chunk index entries in one request. */
  indexEntries: 4096,
  /** The maximum total size in bytes of the chunks in one request, including their position prefixes. */
  batchBytes: 4 * 1024 * 1024,
  /** The maximum number of uploads that a daemon can have open at once. */
  open: 32,
  /** An upload that gets no request for this long is dropped. */
  idleMs: 5 * 60_000,
} as const

/** The size of the prefix before each chunk in a batch. It holds the chunk's position in the index, big-endian. */
export const POSITION_BYTES = 4

const upload = z.strictObject({ id: z.string().regex(/^[0-9a-f]{32}$/, 'expected the id of an upload') })
const bytes = z.custom<Uint8Array>(value => value instanceof Uint8Array, 'expected application/octet-stream')
const indexPart = {
  upload: true,
  body: bytes,
  maxBody: UPLOAD_LIMITS.indexEntries * INDEX_ENTRY_BYTES,
  events: progressSchema,
  /** `missing` lists the chunks that the daemon lacks, as positions in the request's list of entries. */
  result: z.object({ missing: list(counter) }),
} as const
const manifest = document(LIMITS.manifest)

// Routes that upload data or read a whole image respond with a stream, so that the client's response timeout does not
// apply.
export const UPLOAD_ROUTES = {
  'POST /v1/uploads/missing': {
    summary: 'Given part of a chunk index, list the chunks that this daemon lacks. Stores nothing',
    ...indexPart,
  },
  'POST /v1/uploads/open': {
    summary: 'Start uploading an image with the given number of chunks',
    body: z.strictObject({
      chunks: counter,
      /** Refuse the upload unless the store has this much room without removing an image. */
      spareBytes: counter.optional(),
    }),
    result: upload,
  },
  'POST /v1/uploads/:id/index': {
    summary: "Append entries to an upload's chunk index, and list the chunks that this daemon lacks",
    params: upload,
    ...indexPart,
  },
  'POST /v1/uploads/:id/chunks': {
    summary: 'Store chunks of an upload, each prefixed by its position in the index (4 bytes, big-endian)',
    params: upload,
    upload: true,
    body: bytes,
    maxBody: UPLOAD_LIMITS.batchBytes,
    events: progressSchema,
    result: z.object({}),
  },
  'POST /v1/uploads/:id/commit': {
    summary: 'Complete an upload by sending its manifest. The image is stored unsigned',
    params: upload,
    body: z.strictObject({ manifest }),
    maxBody: 2 * LIMITS.manifest,
    events: progressSchema,
    result: builtSchema,
  },
  'POST /v1/uploads/:id/cancel': { summary: 'Cancel an upload', params: upload, result: z.object({}) },
  'GET /v1/uploads/source': {
    summary: "Look up an image to reuse or sign, searching this daemon and every member's registry",
    query: z.strictObject({ image: imageRef }),
    events: progressSchema,
    result: z.object({ digest, manifest: manifestSchema }),
  },
  'POST /v1/uploads/base': {
    summary: 'List the chunks of an image that an upload extends, and with `fetch`, fetch those that the daemon lacks',
    body: z.strictObject({ source: digest, fetch: z.boolean() }),
    events: progressSchema,
    result: z.object({ index: z.string() }),
  },
  'POST /v1/uploads/reuse': {
    summary: 'Add an unsigned image that reuses the content of a source image, fetching the source first if necessary',
    body: z.strictObject({ source: digest, manifest }),
    maxBody: 2 * LIMITS.manifest,
    events: progressSchema,
    result: builtSchema,
  },
} as const satisfies Record<string, Route>
