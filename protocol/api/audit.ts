import * as z from 'zod'
import { auditEntrySchema } from '../audit/entry.ts'
import { counter, digest, label, nodeId } from '../statements/fields.ts'
import { fleetId, list, nodeRef } from './fields.ts'

const number = z
  .string()
  .regex(/^\d{1,15}$/, 'expected a whole number')
  .transform(Number)

/**
 * An audit log query. It selects the newest `limit` entries or, if `since` is given, the first `limit` entries after
 * that point. `node` defaults to this daemon.
 */
export const auditQuerySchema = z.strictObject({
  node: nodeRef.optional(),
  since: number.optional(),
  limit: number.pipe(z.number().int().min(1).max(1000)).optional(),
  kind: z
    .string()
    .regex(/^[a-z][a-z-]{0,31}$/)
    .optional(),
})

export const auditEntryView = auditEntrySchema.extend({ hash: digest })
export type AuditEntryView = z.infer<typeof auditEntryView>
export const auditListSchema = z.object({ node: nodeId, name: z.string(), entries: list(auditEntryView) })
export type AuditList = z.infer<typeof auditListSchema>

export const auditVerifyQuerySchema = z.strictObject({ node: nodeRef.optional() })
export const auditVerifiedSchema = z.object({
  logs: list(
    z.object({
      node: nodeId,
      name: z.string(),
      /** The oldest and newest entry present, and the number of intact entries. */
      first: counter,
      last: counter,
      entries: counter,
      /** How many signed heads the log was verified against, and how many members store such a head. */
      heads: counter,
      witnesses: counter,
      problems: list(z.object({ entry: counter, problem: z.string() })),
      /** Why the log could not be read completely; null if it could. */
      error: z.string().nullable(),
    }),
  ),
})
export type AuditVerified = z.infer<typeof auditVerifiedSchema>

/** The query for one page of an audit export. Take `entry` and `line` from the previous page's `next`. */
export const auditExportQuerySchema = z.strictObject({
  node: nodeRef.optional(),
  entry: number.optional(),
  line: number.optional(),
})
/** One page of a raw audit log. */
export const auditPageSchema = z.object({
  node: nodeId,
  name: z.string(),
  fleet: fleetId,
  lines: list(z.string()),
  next: z.object({ entry: counter, line: counter }).nullable(),
  /** The log heads that the node signed, in base64url. Only on the first page. */
  heads: list(z.string()),
})
export type AuditPage = z.infer<typeof auditPageSchema>

/** For each of a node's layers and taints, the audit entries that led to its current state, newest first. */
export const whySchema = z.object({
  node: nodeId,
  name: z.string(),
  causes: list(z.object({ layer: label.nullable(), steps: list(auditEntrySchema) })),
})
export type Why = z.infer<typeof whySchema>
