import { type AuditKind, toFleetError } from '../../../protocol/index.ts'
import type { Audit } from '../../cluster/audit/index.ts'

/** Runs `work` on a submitted statement. If `work` throws, records the reason in the audit log and rethrows. */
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
