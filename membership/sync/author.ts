import { DISMISSAL, type Millis, millis, type NodeId, SUSPICION } from '../../protocol/index.ts'
import type { StatusTracker } from '../detector/member-status.ts'
import type { SuspicionTimers } from '../detector/suspect-to-failed.ts'
import type { Output } from '../output.ts'
import type { Overlay } from '../overlay/overlay.ts'
import { type SuspicionCause, strength } from '../state/suspicion-cause.ts'
import type { MembershipTable } from '../state/table.ts'
import type { MembershipInit } from '../state/types.ts'
import type { LocalNode } from './local-node.ts'
import type { Merger } from './merge.ts'

/** Signs this node's statements, merges them into its own table and gossips them. */
export interface Author {
  suspect(node: NodeId, cause: SuspicionCause): void
  dismiss(node: NodeId, prune: boolean): void
  /** Publishes this node's record and health report if they are due. */
  publishOwn(now: Millis): void
}

interface AuthorParts {
  readonly table: MembershipTable
  readonly overlay: Overlay
  readonly localNode: LocalNode
  readonly tracker: StatusTracker
  readonly timers: SuspicionTimers
  readonly merger: Merger
  readonly output: Output
}

export function createAuthor(init: MembershipInit, parts: AuthorParts): Author {
  const { self, leadMs = () => 0 } = init
  const { table, overlay, localNode, tracker, timers, merger, output } = parts

  const suspect = (node: NodeId, cause: SuspicionCause): void => {
    const member = tracker.members.get(node)
    if (member === undefined || localNode.leaving || !overlay.has(node)) return
    const { epoch, seq } = member.entry.record.body
    const known = member.entry.suspicions.get(self)?.body
    if (known?.epoch === epoch && known.seq === seq && strength(cause) <= strength(known.evidence)) return
    if (timers.isConfirmed(output.now, member, cause)) return
    const statement = init.sign(SUSPICION, {
      subject: node,
      epoch,
      seq,
      evidence: cause,
      since: millis(Math.floor(output.now - leadMs())),
    })
    if (merger.take(output.now, [{ kind: 'suspicion', statement, observer: self }]) > 0)
      output.publish('suspicion', statement.bytes)
  }

  const dismiss = (node: NodeId, prune: boolean): void => {
    const member = tracker.members.get(node)
    if (member === undefined || !['failed', 'overdue', 'left'].includes(member.status)) return
    const { epoch, seq, presence } = member.entry.record.body
    const statement = init.sign(DISMISSAL, { subject: node, epoch, seq, presence, prune })
    if (merger.take(output.now, [{ kind: 'dismissal', statement }]) > 0) output.publish('dismissal', statement.bytes)
  }

  const publishOwn = (now: Millis): void => {
    if (now < localNode.nextAt()) return
    const { record, healthReport } = localNode.signDue(now)
    if (record !== undefined && table.mergeRecord(record)) {
      output.publish('record', record.bytes)
      tracker.reflect(now, self, { record: true, healthReport: false })
    }
    if (healthReport !== undefined && table.mergeHealthReport(healthReport))
      output.publish('vitals', healthReport.bytes)
  }

  return { suspect, dismiss, publishOwn }
}
