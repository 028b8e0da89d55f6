import { type AuditKind, toFleetError } from '../../../protocol/index.ts'
import type { Audit } from '../../cluster/audit/index.ts'

/** Runs `work` on a submitted statement. If it throws, the audit log records the same reason that the caller gets. */
export async function auditRefusal(
  audit: Pick<Audit, 'note'>,
  kind: AuditKind,
  what: string,
  work: () => Promise<void>,
): Promise<void> {
  try {
    await work()
  } catch (error) {
    audit.note({ kind, text: `${what} was refused: ${toFleetError(error).message}`, outsider: true })
    throw error
  }
}
