import { type Address, documentId, type Millis, type NodeId } from '../../protocol/index.ts'
import type { Awareness } from '../detector/awareness.ts'
import type { EntryChange, StatusTracker } from '../detector/member-status.ts'
import type { Overlay } from '../overlay/overlay.ts'
import type { Profile } from '../profiles.ts'
import { voids } from '../state/dismissals.ts'
import { subjectOf } from '../state/statements.ts'
import { compareHealthReports, compareRecords, type MembershipTable, refutes } from '../state/table.ts'
import type { VerifiedStatement } from '../state/types.ts'
import type { LocalNode } from './local-node.ts'

/**
 * This node raises its epoch when it sees a newer statement signed with its own key. If the raised epoch is overtaken
 * this many times in a row, the node reports that another daemon has its key. Once may be a coincidence.
 */
const DUPLICATE_AFTER_OUTBIDS = 2
const NO_ADDRESSES: readonly Address[] = []

/**
 * Changes that have been merged into a member's entry but are not yet reflected in its status. `known` holds the
 * member's previous addresses.
 */
interface Pending extends EntryChange {
  readonly node: NodeId
  readonly known: readonly Address[]
}

export interface MergerInit {
  readonly self: NodeId
  readonly table: MembershipTable
  readonly profile: Profile
  readonly localNode: LocalNode
  readonly tracker: StatusTracker
  readonly overlay: Overlay
  readonly awareness: Awareness
  readonly revoked: ReadonlySet<NodeId>
  addressesOf(node: NodeId): readonly Address[]
  /** Called with the addresses in a node's new record. `before` holds its previously known addresses. */
  place(now: Millis, node: NodeId, addresses: readonly Address[], before: readonly Address[]): void
  /** Reports that another running process uses this node's key. */
  duplicateIdentity(addresses: readonly Address[] | undefined): void
  /** Reports a new document. */
  document(bytes: Uint8Array): void
}

export interface Merger {
  /**
   * Merges a batch of statements and updates statuses. Returns how many were new, and calls `onNews` with the index of
   * each.
   */
  take(now: Millis, items: readonly VerifiedStatement[], onNews?: (index: number) => void): number
}

/**
 * Merges statements from gossip and anti-entropy into the member table, and refutes false statements about this node.
 */
export function createMerger(init: MergerInit): Merger {
  const { self, table, profile, localNode, tracker, overlay, awareness, revoked, addressesOf } = init
  let hasBumped = false
  /**
   * How many times in a row this node has raised its epoch (part of its incarnation number), and then received a still
   * newer statement signed with its own key.
   */
  let outbids = 0

  const take = (now: Millis, items: readonly VerifiedStatement[], onNews?: (index: number) => void): number => {
    let news = 0
    // Statements about one member are adjacent, so its status is recomputed once for all of them.
    let pending: Pending | undefined
    for (let index = 0; index < items.length; index++) {
      const item = items[index]!
      const node = subjectOf(item)
      if (node === self) {
        handleOwn(now, item)
        continue
      }
      if (pending !== undefined && pending.node !== node) {
        conclude(now, pending)
        pending = undefined
      }
      const known = item.kind === 'record' ? addressesOf(item.statement.body.node) : NO_ADDRESSES
      if (!merge(item)) continue
      news += 1
      onNews?.(index)
      if (node === undefined) continue
      pending ??= { node, record: false, healthReport: false, known }
      if (item.kind === 'record') pending.record = true
      if (item.kind === 'vitals') pending.healthReport = true
    }
    if (pending !== undefined) conclude(now, pending)
    return news
  }
  const conclude = (now: Millis, change: Pending): void => {
    tracker.reflect(now, change.node, change)
    if (!change.record) return
    const { presence, addresses } = table.entries.get(change.node)!.record.body
    if (presence === 'here') init.place(now, change.node, addresses, change.known)
  }
  const merge = (item: VerifiedStatement): boolean => {
    switch (item.kind) {
      case 'record':
        return !revoked.has(item.statement.body.node) && table.mergeRecord(item.statement)
      case 'vitals': {
        const { node, coordinate } = item.statement.body
        if (revoked.has(node)) return false
        // If the health report has no coordinate, keep the member's previous coordinate.
        const place = coordinate === undefined ? tracker.members.get(node)?.coordinate : undefined
        if (!table.mergeHealthReport(item.statement)) return false
        if (place !== undefined) tracker.members.get(node)!.coordinate = place
        return true
      }
      case 'suspicion':
        return (
          !revoked.has(item.observer) &&
          !revoked.has(item.statement.body.subject) &&
          table.mergeSuspicion(item.statement, item.observer)
        )
      case 'dismissal':
        return !revoked.has(item.statement.body.subject) && table.mergeDismissal(item.statement)
      case 'document':
        if (!table.addDocument(documentId(item.bytes), item.bytes)) return false
        init.document(item.bytes)
        return true
      default:
        return item satisfies never
    }
  }
  /**
   * Raises this node's epoch above `epoch`. If newer statements signed with this node's key keep arriving even so,
   * another live process has the key. Timestamps cannot detect such a duplicate, because host clocks get reset and
   * statements from an earlier run may arrive late.
   */
  const bumpEpoch = (now: Millis, epoch: number, addresses?: readonly Address[]): void => {
    if (epoch < localNode.epoch) return
    outbids = hasBumped && epoch <= localNode.epoch + 1 ? outbids + 1 : 0
    hasBumped = true
    localNode.bumpEpoch(now, epoch)
    if (outbids < DUPLICATE_AFTER_OUTBIDS) return
    localNode.reportDuplicate(now)
    init.duplicateIdentity(addresses)
  }
  const handleOwn = (now: Millis, item: VerifiedStatement): void => {
    if (localNode.leaving) return
    const { record, healthReport } = table.entries.get(self)!
    switch (item.kind) {
      case 'record':
        if (compareRecords(item.statement, record) <= 0) return
        return bumpEpoch(now, item.statement.body.epoch, item.statement.body.addresses)
      case 'vitals':
        if (
          healthReport === undefined
            ? item.statement.body.epoch <= localNode.epoch
            : compareHealthReports(item.statement, healthReport) <= 0
        )
          return
        return bumpEpoch(now, item.statement.body.epoch)
      case 'suspicion': {
        const { body } = item.statement
        if (refutes(record, item.statement)) return
        // Ignore a suspicion about an incarnation that this process never signed. The suspicion may be forged to
        // inflate this node's epoch. If the incarnation is real, its signed record will arrive too.
        if (body.epoch > localNode.epoch || body.seq > localNode.seq) return
        // Worsen this node's Lifeguard health score only once per incarnation: further suspicions add no information.
        if (localNode.nextAt() > now + profile.probeInterval && overlay.mayObserve(item.observer, self))
          awareness.refuted()
        return localNode.refute(now)
      }
      case 'dismissal': {
        const { body } = item.statement
        if (voids(record, item.statement)) return
        // Ignore a force-leave of an incarnation that this process never signed. If the force-leave refers to a `left`
        // record, an earlier run must have left under the same epoch, which was reused because the stored epoch was
        // lost. Only a new epoch can override that record.
        if (body.epoch > localNode.epoch || body.seq > localNode.seq) return
        if (body.presence === 'left') return localNode.bumpEpoch(now, body.epoch)
        return localNode.refute(now)
      }
      case 'document':
        return
      default:
        return item satisfies never
    }
  }

  return { take }
}
