import { documentId, type NodeId, type NodeRecord, type Statement } from '../../protocol/index.ts'
import { voids, withDismissal } from './dismissals.ts'
import { compareHealthReports, compareRecords, type MembershipTable, refutes } from './table.ts'
import type { VerifiedStatement } from './types.ts'

/** The member that a statement is about; undefined for a document. */
export function subjectOf(item: VerifiedStatement): NodeId | undefined {
  switch (item.kind) {
    case 'record':
    case 'vitals':
      return item.statement.body.node
    case 'suspicion':
    case 'dismissal':
      return item.statement.body.subject
    case 'document':
      return undefined
    default:
      return item satisfies never
  }
}

/**
 * True if `heard` is a suspicion or force-leave of the record's node, but names an older incarnation than the record.
 */
export const isOutdated = (record: Statement<NodeRecord>, heard: VerifiedStatement): boolean =>
  (heard.kind === 'suspicion' &&
    heard.statement.body.subject === record.body.node &&
    refutes(record, heard.statement)) ||
  (heard.kind === 'dismissal' && heard.statement.body.subject === record.body.node && voids(record, heard.statement))

/** Whether the statement would add anything to this node's membership state, and so is worth forwarding. */
export function isNews(table: MembershipTable, revoked: ReadonlySet<NodeId>, item: VerifiedStatement): boolean {
  if (item.kind === 'document') return !table.documents.has(documentId(item.bytes))
  const subject = subjectOf(item)!
  const known = table.entries.get(subject)
  switch (item.kind) {
    case 'record':
      return !revoked.has(subject) && (known === undefined || compareRecords(item.statement, known.record) > 0)
    case 'vitals':
      return (
        !revoked.has(subject) &&
        (known?.healthReport === undefined || compareHealthReports(item.statement, known.healthReport) > 0)
      )
    case 'suspicion':
      return (
        known !== undefined &&
        !refutes(known.record, item.statement) &&
        known.suspicions.get(item.observer)?.id !== item.statement.id
      )
    case 'dismissal':
      return (
        known !== undefined &&
        !voids(known.record, item.statement) &&
        withDismissal(known.dismissals, item.statement) !== known.dismissals
      )
    default:
      return item satisfies never
  }
}
