import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { counter, digest, nodeId } from '../statements/fields.ts'
import type { StatementKind } from '../statements/statement.ts'

/**
 * A node's signed claim that entry `seq` of its audit log has this hash, which covers all earlier entries too. Peers
 * store it, so that a later rewrite of the log can be detected.
 */
export const auditHeadSchema = z.object({
  node: nodeId,
  /**
   * The node's epoch at signing time, a number that rises with each daemon start. `seq` must not fall in a later epoch.
   */
  epoch: counter,
  seq: counter.min(1),
  hash: digest,
})
export type AuditHead = z.infer<typeof auditHeadSchema>
export const AUDIT_HEAD: StatementKind<AuditHead> = {
  domain: 'fleetd/audit-head/1',
  schema: auditHeadSchema,
  maxBytes: LIMITS.auditHead,
}
