import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { bytes, counter, digest, label, nodeId } from './fields.ts'
import type { StatementKind } from './statement.ts'

/** A query's name. Names that start with `_` are internal: they are acknowledged but not passed to handlers. */
export const queryName = z
  .string()
  .min(1)
  .max(LIMITS.name)
  .regex(/^[^\p{Cc}]+$/u, 'expected a name without control characters')

/**
 * Maps each tag key to an RE2 pattern that the tag's whole value must match. Code that evaluates the patterns must
 * limit their cost.
 */
export const tagPatterns = z
  .record(z.string().min(1).max(LIMITS.tagKey), z.string().max(LIMITS.tagPattern))
  .refine(
    patterns => Object.keys(patterns).length <= LIMITS.tagPatterns,
    `expected at most ${LIMITS.tagPatterns} patterns`,
  )

/** A node must match every filter. An empty filter matches all nodes. */
const filters = {
  nodes: z.array(nodeId).max(LIMITS.queryNodes),
  tags: tagPatterns,
  groups: z.array(label).max(LIMITS.queryLabels),
  zones: z.array(label).max(LIMITS.queryLabels),
}

/** How long a query may wait for its answers. Milliseconds. */
export const queryTimeout = z.number().int().min(1).max(LIMITS.queryTimeout)

/**
 * A query, identified by (node, epoch, seq). A node answers it once, even if it arrives twice. The query expires
 * `timeoutMs` after it arrives. It is dropped on arrival if the sender's deadline passed more than LIMITS.clockSkew
 * ago.
 */
export const querySchema = z.object({
  node: nodeId,
  epoch: counter,
  seq: counter,
  /** The query's Lamport timestamp. */
  ltime: counter,
  name: queryName,
  payload: bytes(LIMITS.queryPayload),
  ...filters,
  ack: z.boolean(),
  timeoutMs: queryTimeout,
})
export type Query = z.infer<typeof querySchema>
export const QUERY: StatementKind<Query> = {
  domain: 'fleetd/query/1',
  schema: querySchema,
  maxBytes: LIMITS.query,
}

/**
 * An answer to a query. A node sends at most one `ack` and one `response`. An `ack` has no payload, and only confirms
 * that the node matches the filters.
 */
export const answerSchema = z.object({
  node: nodeId,
  /** The id of the QUERY statement. */
  query: digest,
  type: z.enum(['ack', 'response']),
  payload: bytes(LIMITS.queryResponse),
})
export type Answer = z.infer<typeof answerSchema>
export const ANSWER: StatementKind<Answer> = {
  domain: 'fleetd/answer/1',
  schema: answerSchema,
  maxBytes: LIMITS.queryResponse + 1024,
}
