import * as z from 'zod'
import {
  check,
  decode,
  encode,
  FleetError,
  fields,
  LIMITS,
  MAX_AUDIT_LINE_BYTES,
  type NodeId,
} from '../../../protocol/index.ts'
import type { AuditPosition, AuditSegments } from './segments.ts'

/**
 * RPC services: `log` returns a page of the callee's own log, and `heads` the heads that it holds of any node's log.
 */
export const SERVICE = { log: 'audit-log', heads: 'audit-heads' } as const

/** Limit on the lines in one page. A single line always fits. */
export const PAGE_BYTES = 256 * 1024

const place = z.object({ entry: fields.counter, line: fields.counter })
const page = z.object({
  lines: z.array(z.string().max(MAX_AUDIT_LINE_BYTES)).max(PAGE_BYTES / 65),
  /** The position of the next page; null at the end of the log. */
  next: place.nullable(),
})
export type AuditLogPage = z.infer<typeof page>
const heads = z.array(fields.bytes(LIMITS.auditHead)).max(2 * LIMITS.auditHeads)

/** Throws `corrupt` or `too-large`. */
function opened<T>(schema: z.ZodType<T>, body: Uint8Array, max: number): T {
  const found = check(schema, decode(body, max))
  if (!found.success) throw new FleetError('corrupt', 'malformed audit log message')
  return found.data
}

export const encodeFrom = ({ entry, line }: AuditPosition): Uint8Array => encode({ entry, line })
export const decodeFrom = (body: Uint8Array): AuditPosition => opened(place, body, 64)
export const encodePage = (given: AuditLogPage): Uint8Array => encode(given)
export const decodePage = (body: Uint8Array): AuditLogPage => opened(page, body, LIMITS.rpcMessage)
export const encodeNode = (node: NodeId): Uint8Array => encode(node)
export const decodeNode = (body: Uint8Array): NodeId => opened(fields.nodeId, body, 128)
export const encodeHeads = (given: readonly Uint8Array[]): Uint8Array => encode(given)
export const decodeHeads = (body: Uint8Array): readonly Uint8Array[] => opened(heads, body, LIMITS.rpcMessage)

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
