import * as z from 'zod'
import { check } from '../codec/schema.ts'
import type { Digest } from '../identity/ids.ts'
import { sha256 } from '../identity/keys.ts'
import { parseJson } from '../input/text.ts'
import { counter, digest, reason, recordOf, time } from '../statements/fields.ts'

/** The kinds of audit entry. A log written by a newer version may contain others. */
export const AUDIT_KINDS = [
  // plans and orders
  'plan-accepted',
  'plan-refused',
  'order-accepted',
  'order-refused',
  'rollout-phase',
  // updates of this node's own layers
  'permit-taken',
  'permit-returned',
  'staged',
  'activated',
  'healthy',
  'rolled-back',
  'restarted',
  // operators
  'policy',
  'policy-refused',
  'revocation',
  'revocation-refused',
  'recovery',
  'recovery-refused',
  'force-leave',
  'drain',
  'consent',
  'secret',
  'secret-refused',
  'run',
  'run-refused',
  'data',
  'data-refused',
  // drift and host promises
  'taint',
  'drift',
  'hotfix',
  'evidence',
  'promise',
  'repair',
  // images
  'image-added',
  'image-removed',
  'copies',
  'copies-refused',
  // the log itself
  'started',
  'log-torn',
  'log-damaged',
  'log-trimmed',
  'log-overflow',
  'log-conflict',
] as const
export type AuditKind = (typeof AUDIT_KINDS)[number]

/** One entry of a node's audit log. */
export const auditEntrySchema = z.object({
  /** Starts at 1 and continues across restarts. */
  seq: counter.min(1),
  /** The node's wall-clock time when it wrote the entry. */
  at: time,
  kind: z.string().regex(/^[a-z][a-z-]{0,31}$/, 'expected an audit entry kind, such as plan-accepted'),
  /** The group, layer, node or image that the entry is about. */
  subject: z.string().max(256),
  /**
   * Who caused the action: the operator keys that signed it, `fleetctl` for a command run on this host, or '' if the
   * node acted on its own.
   */
  by: z.string().max(512),
  /** A one-sentence description of the event. */
  text: reason,
  /** Fields that link related entries: `plan`, `generation`, `token`, `image`, `layer`. */
  detail: recordOf(z.string().max(32), z.string().max(512), 16),
  /** The hash of the previous entry, or `auditGenesis` for the first entry. */
  previous: digest,
})
export type AuditEntry = z.infer<typeof auditEntrySchema>

/** The caller's part of an entry. The log adds `seq`, `at` and `previous`. */
export type AuditEntryInput = Pick<AuditEntry, 'subject' | 'by' | 'text' | 'detail'> & { readonly kind: AuditKind }

/**
 * Formats an entry as a line for storage and export: the hex SHA-256 of the entry's JSON, a space, and the JSON itself.
 * No newline is appended.
 */
export function sealEntry(entry: AuditEntry): { readonly line: string; readonly hash: Digest } {
  const json = JSON.stringify(entry)
  const hash = sha256(Buffer.from(json))
  return { line: `${hash} ${json}`, hash }
}

/** The longest valid line in bytes: every field at its limit and every character escaped. */
export const MAX_AUDIT_LINE_BYTES = 128 * 1024

/** A parsed line of an audit log. */
export interface ReadLine {
  /** Undefined if the line is damaged. */
  readonly entry: AuditEntry | undefined
  /** The hash at the start of the line, if it has one. */
  readonly stated: Digest | undefined
  /** The hash computed from the line's JSON. It equals `stated` if the line is intact. */
  readonly actual: Digest
  /** The number of entries that start in this line. It exceeds one if a damaged newline has joined two lines. */
  readonly begun: number
}

/** Parses an untrusted line of an audit log. Never throws. */
export function readLine(line: string): ReadLine {
  const stated = /^([0-9a-f]{64}) /.exec(line)?.[1] as Digest | undefined
  const json = line.slice(65)
  const actual = sha256(Buffer.from(json))
  // Count the entries that start in this line. The marker cannot occur inside a JSON string, where quotes are escaped.
  const begun = line.split('{"seq":').length - 1
  if (stated !== actual || line.length > MAX_AUDIT_LINE_BYTES) return { entry: undefined, stated, actual, begun }
  const parsed = check(auditEntrySchema, parseJson(json))
  return { entry: parsed.success ? parsed.data : undefined, stated, actual, begun }
}
