import * as z from 'zod'
import { encode, fields, LIMITS, MAX_AUDIT_LINE_BYTES, type NodeId } from '../../../protocol/index.ts'
import { messageParser } from '../incoming.ts'
import type { AuditPosition, AuditSegments } from './segments.ts'

/**
 * RPC service names. `log` returns a page of the callee's own audit log. `heads` returns the signed checkpoints that
 * the callee has stored for a given node's log.
 */
export const SERVICE = { log: 'audit-log', heads: 'audit-heads' } as const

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

const parser = (maxBytes?: number) => messageParser('audit log message', maxBytes)

export const encodeFrom = ({ entry, line }: AuditPosition): Uint8Array => encode({ entry, line })
export const decodeFrom = (body: Uint8Array): AuditPosition => parser(64)(place, body)
export const encodePage = (given: AuditLogPage): Uint8Array => encode(given)
export const decodePage = (body: Uint8Array): AuditLogPage => parser()(page, body)
export const encodeNode = (node: NodeId): Uint8Array => encode(node)
export const decodeNode = (body: Uint8Array): NodeId => parser(128)(fields.nodeId, body)
export const encodeHeads = (given: readonly Uint8Array[]): Uint8Array => encode(given)
export const decodeHeads = (body: Uint8Array): readonly Uint8Array[] => parser()(heads, body)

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
