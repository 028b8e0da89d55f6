import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { address, counter, label, nodeId, tags, time } from '../statements/fields.ts'
import { queryName, tagPatterns } from '../statements/query.ts'
import { list, nodeRef } from './fields.ts'
import { memberStatus } from './fleet.ts'

/**
 * A payload field of at most `max` bytes, encoded as unpadded base64url. It may be empty. Parsing returns the decoded
 * bytes.
 */
const payloadOf = (max: number) =>
  z
    .string()
    .max(Math.ceil((max * 4) / 3), `may be at most ${max} bytes`)
    .regex(/^[A-Za-z0-9_-]*$/, 'expected base64url')
    .transform(text => new Uint8Array(Buffer.from(text, 'base64url')))

/** A query to the nodes that match every filter. A `timeoutMs` of 0 selects a default that grows with the fleet. */
export const queryRequestSchema = z.strictObject({
  name: queryName,
  payload: payloadOf(LIMITS.queryPayload).default(new Uint8Array()),
  /** The names or ids of the nodes to query. */
  nodes: z.array(nodeRef).max(LIMITS.queryNodes).default([]),
  /** Maps each tag name to an RE2 expression that the tag's whole value must match. */
  tags: tagPatterns.default({}),
  groups: z.array(label).max(LIMITS.queryLabels).default([]),
  zones: z.array(label).max(LIMITS.queryLabels).default([]),
  ack: z.boolean().default(true),
  timeoutMs: z.number().int().min(0).max(LIMITS.queryTimeout).default(0),
})
export type QueryRequest = z.output<typeof queryRequestSchema>

export const queryAnswerSchema = z.object({
  type: z.enum(['ack', 'response']),
  node: nodeId,
  name: label,
  /** The response payload in base64url. Empty for an ack. */
  payload: z.string(),
})
export type QueryAnswerView = z.infer<typeof queryAnswerSchema>

export const queryTotalsSchema = z.object({ acks: counter, responses: counter })

export const forceLeaveSchema = z.strictObject({ node: nodeRef, prune: z.boolean().default(false) })

export const logLevel = z.enum(['fatal', 'error', 'warn', 'info', 'debug', 'trace'])
export type LogLevel = z.infer<typeof logLevel>
export const monitorQuerySchema = z.strictObject({ level: logLevel.default('info') })

/** One item of the monitor stream: a log line, a member event, a user event or a query. */
export const monitoredSchema = z.discriminatedUnion('type', [
  z.object({
    type: z.literal('log'),
    at: time,
    level: logLevel,
    message: z.string(),
    fields: z.record(z.string(), z.unknown()).readonly(),
  }),
  z.object({
    type: z.literal('members'),
    event: z.enum(['join', 'leave', 'failed', 'update', 'reap']),
    members: list(
      z.object({
        id: nodeId,
        name: label,
        addrs: list(address),
        status: memberStatus,
        group: label,
        zone: label,
        tags,
      }),
    ),
  }),
  z.object({
    type: z.literal('event'),
    cursor: counter,
    author: nodeId,
    seq: counter,
    ltime: counter,
    name: z.string(),
    payload: z.string(),
    coalesce: z.boolean(),
    at: time,
  }),
  z.object({
    type: z.literal('query'),
    id: z.string(),
    ltime: counter,
    asker: nodeId,
    name: z.string(),
    payload: z.string(),
    deadline: time,
  }),
])
export type MonitorItem = z.infer<typeof monitoredSchema>
