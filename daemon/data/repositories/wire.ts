// What hosts ask each other about snapshots.
import * as z from 'zod'
import { dataProgressSchema, fields, LIMITS, verdictOnCopySchema } from '../../../protocol/index.ts'
import { KEY_BYTES, SHARE_BYTES } from '../../../rollout/index.ts'
import { defineRpc, message } from '../../network/rpc/define.ts'
import { FILE_KINDS } from './files.ts'

const { bytes, counter, digest, label, repositoryId } = fields
const catalog = bytes(LIMITS.catalog)

/** How long a host works on a request before it answers that it has not finished. */
export const ANSWER_WITHIN_MS = 5_000
export const REQUEST_TIMEOUT_MS = 3 * ANSWER_WITHIN_MS
export const MAX_LISTED = 4096

/** From a repository's owner to a holder. The answer's `sequence` is that of the catalog whose files it has. */
export const OFFER = defineRpc('snapshot-offer', {
  request: message(z.object({ catalog, role: z.enum(['copy', 'key', 'none']), share: bytes(SHARE_BYTES).nullable() })),
  response: message(z.object({ isDone: z.boolean(), sequence: counter.nullable() })),
})

/** Lists the repositories of a group that the host has, and its work on data. */
export const LIST = defineRpc('snapshot-list', {
  request: message(z.object({ group: label, app: label.nullable() })),
  response: message(
    z.object({
      held: z.array(z.object({ repository: repositoryId, sequence: counter, isWhole: z.boolean() })).max(MAX_LISTED),
      activities: z.array(z.object({ app: label, progress: dataProgressSchema })).max(LIMITS.layers),
      kept: z.array(z.object({ app: z.string().max(64), path: z.string().max(4096) })).max(LIMITS.layers),
    }),
  ),
})

export const GET_CATALOG = defineRpc('snapshot-catalog', {
  request: message(repositoryId),
  response: message(catalog.nullable()),
})

/** Asks for a repository's key, or a share of it. Without a signed order, the ledger must place the app on the asker. */
export const GET_KEY = defineRpc('snapshot-key', {
  request: message(z.object({ repository: repositoryId, order: bytes(LIMITS.runOrder).nullable() })),
  response: message(z.object({ key: bytes(KEY_BYTES).nullable(), share: bytes(SHARE_BYTES).nullable() })),
})

/** Starts or follows a full check of an app's repositories. The answer is null until it has ended. */
export const VERIFY = defineRpc('snapshot-verify', {
  request: message(z.object({ group: label, app: label })),
  response: message(z.array(verdictOnCopySchema).max(MAX_LISTED).nullable()),
})

/** A channel on which each request is answered by a header and then the file's bytes. */
export const FILES_SERVICE = 'snapshot-files'
export const FILE_REQUEST = message(
  z.object({ repository: repositoryId, kind: z.enum([...FILE_KINDS, 'list']), digest, offset: counter }),
  1024,
)
/** `size` is null if the host lacks the file. */
export const FILE_HEADER = message(z.object({ size: counter.nullable() }), 1024)
