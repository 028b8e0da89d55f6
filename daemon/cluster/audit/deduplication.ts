import { decodeDocument, documentId, type FleetError, readLine } from '../../../protocol/index.ts'
import type { Audit } from './audit.ts'

/** How many entries at the end of the log are searched. */
const SEARCH_ENTRIES = 2_000
/** How many refused documents are remembered, to avoid logging the same document each time it arrives. */
const MAX_REMEMBERED = 256

/** Returns each plan's most recently logged rollout phase, by searching the end of the audit log. */
export async function lastAudited(audit: Audit): Promise<Map<string, string>> {
  const phases = new Map<string, string>()
  const from = { entry: Math.max(1, audit.tail().seq - SEARCH_ENTRIES), line: 0 }
  for await (const { line } of audit.read(from)) {
    const { entry } = readLine(line)
    if (entry?.kind === 'plan-accepted' || entry?.kind === 'rollout-phase')
      phases.set(entry.detail.plan ?? '', entry.detail.phase ?? '')
  }
  return phases
}

const REFUSED = {
  policy: 'policy-refused',
  revocation: 'revocation-refused',
  recovery: 'recovery-refused',
  copies: 'copies-refused',
} as const

/**
 * Returns a handler that writes an audit entry for each malformed or unauthorized document from a peer. Plans are
 * passed to `onPlan` instead, because the same refused plan can also reach this node by other routes.
 */
export function auditRefusals(
  note: Audit['note'],
  onPlan: (plan: Uint8Array, reason: FleetError) => void,
): (document: Uint8Array, reason: FleetError) => void {
  const seen = new Set<string>()
  return (document, reason) => {
    const id = documentId(document)
    if (seen.has(id)) return
    if (seen.size >= MAX_REMEMBERED) seen.delete(seen.values().next().value as string)
    seen.add(id)
    let read: ReturnType<typeof decodeDocument>
    try {
      read = decodeDocument(document)
    } catch {
      return // not a document of any known kind, so there is nothing to audit
    }
    const { kind, statement } = read
    if (kind === 'plan') return onPlan(statement, reason)
    note({
      kind: REFUSED[kind],
      text: `refused a ${kind} document from another node: ${reason.message}`,
      detail: { [kind]: id, code: reason.code },
      outsider: true,
    })
  }
}
