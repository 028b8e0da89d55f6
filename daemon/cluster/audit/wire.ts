import * as z from 'zod'
import { fields, LIMITS, MAX_AUDIT_LINE_BYTES } from '../../../protocol/index.ts'
import { defineRpc, message } from '../../network/rpc/define.ts'
import type { AuditPosition, AuditSegments } from './segments.ts'

/** The maximum total size of the lines in one page. A single line always fits. */
export const PAGE_BYTES = 256 * 1024

const place = z.object({ entry: fields.counter, line: fields.counter })
const page = z.object({
  lines: z.array(z.string().max(MAX_AUDIT_LINE_BYTES)).max(PAGE_BYTES / 65),
  /** The position of the next page; null at the end of the log. */
  next: place.nullable(),
})
export type AuditLogPage = z.infer<typeof page>
const heads = z.array(fields.bytes(LIMITS.auditHead)).max(2 * LIMITS.auditHeads)

/** Returns a page of the callee's own audit log. */
export const AUDIT_LOG = defineRpc('audit-log', { request: message(place, 64), response: message(page) })
/** Returns the signed heads that the callee has stored for a given node's log. */
export const AUDIT_HEADS = defineRpc('audit-heads', { request: message(fields.nodeId, 128), response: message(heads) })

/** Reads one page of lines from a log. */
export async function pageOf(log: ReturnType<AuditSegments['read']>): Promise<AuditLogPage> {
  const lines: string[] = []
  let bytes = 0
  let next: AuditPosition | null = null
  for await (const { line, next: behind } of log) {
    if (bytes + line.length > PAGE_BYTES && next !== null) return { lines, next }
    lines.push(line)
    bytes += line.length
    next = behind
  }
  return { lines, next: null }
}
