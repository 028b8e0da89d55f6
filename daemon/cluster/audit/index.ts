// Stores this node's audit log, exchanges signed log heads with other members, and reads and verifies any member's log.
// The entry format and its checks are in protocol/audit, and head retention in rollout/audit. Callers decide what to
// log.
export { type Audit, type AuditWriter, type NewAuditEntry, openAudit } from './audit.ts'
export { type Auditor, createAuditor } from './auditor.ts'
export { auditRefusals, lastAudited } from './deduplication.ts'
export { createWitness, type Witness } from './witness.ts'
