import { type Millis, millis, type NodeId } from '../../protocol/index.ts'
import { isMetered, METERED_KEEPALIVE_MS, meteredSyncMs } from '../metered.ts'
import type { AddressBook } from '../overlay/address-book.ts'
import type { Overlay } from '../overlay/overlay.ts'
import type { Profile } from '../profiles.ts'
import { devicesValidForMs, isDevice, REMEMBERED_MS } from '../state/devices.ts'
import { dismissalOf } from '../state/dismissals.ts'
import {
  createMemberStore,
  type Member,
  type MemberSnapshot,
  type MemberStore,
  type Status,
  viewOf,
} from '../state/members.ts'
import type { NodeIndex } from '../state/node-index.ts'
import type { MemberEntry, MembershipTable } from '../state/table.ts'
import type { MemberEvent } from '../state/types.ts'
import type { SuspicionTimers } from './suspect-to-failed.ts'

const DAY_MS = 24 * 3_600_000
const MAX_REAPED = 2_000
/**
 * The extra time for which an overdue intermittent member stays listed, since the device may be in storage or at sea.
 */
const OVERDUE_LISTED_MS = 90 * DAY_MS
/**
 * The default time that an intermittent member may be away before it is overdue. A member's record can override this.
 */
const CONTACT_DEADLINE_MS = DAY_MS
const SWEEP_INTERVAL_MS = 15_000

/** Whether newly received statements replaced a member's record, its health report, or both. */
export interface EntryChange {
  record: boolean
  healthReport: boolean
}

/**
 * Derives each member's status from the stored statements about it and the suspicion timers. Emits an event for every
 * change.
 */
export interface StatusTracker {
  readonly members: MemberStore
  /** Recomputes a member's status after its table entry changed. */
  reflect(now: Millis, node: NodeId, change: EntryChange): void
  heard(now: Millis, node: NodeId): void
  /** Removes a revoked member permanently. */
  expel(now: Millis, node: NodeId): void
  /**
   * Extends intermittent members' contact deadlines after this process was paused for `by` ms, since it may have missed
   * their messages.
   */
  postpone(now: Millis, by: number): void
  /**
   * Forgets the members that a restart after `absentMs` would forget, but keeps their addresses. The list is then
   * learned from peers.
   */
  relearn(absentMs: number): void
  /**
   * Notes that the listed devices date from before a downtime, so the next news about each may be old too.
   * `validForMs` is the result of `devicesValidForMs` before the downtime.
   */
  markRestored(validForMs: number): void
  isRestored(node: NodeId): boolean
  devicesValidForMs(): number
  /** Marks expired suspects as failed and silent intermittent members as away or overdue, and reaps old members. */
  wake(now: Millis): void
  nextAt(): number
  /** Copies the members of another tracker that shares the node index. */
  copy(other: StatusTracker): void
}

export interface StatusTrackerInit {
  readonly self: NodeId
  readonly nodeIndex: NodeIndex
  readonly profile: Profile
  readonly table: MembershipTable
  readonly overlay: Overlay
  readonly timers: SuspicionTimers
  readonly book: AddressBook
  readonly start: Millis
  /** How many milliseconds the state machine's `now` is ahead of the clock used for statement timestamps. */
  leadMs(): number
  notify(event: MemberEvent, member: MemberSnapshot): void
  failed(node: NodeId): void
}

const EVENT_OF: Readonly<Record<Status, MemberEvent>> = {
  alive: 'join',
  suspect: 'suspect',
  failed: 'failed',
  left: 'leave',
  away: 'away',
  overdue: 'overdue',
}

export function createStatusTracker(init: StatusTrackerInit): StatusTracker {
  const { self, profile, table, overlay, timers, book } = init
  const members = createMemberStore(init.nodeIndex, table)
  /** Members that are expected to be away at times. */
  const intermittent = new Set<NodeId>()
  /** Devices with no news since this node's downtime. */
  let restored = new Set<NodeId>()
  let restoredValidForMs = 0
  const sweepIntervalMs = Math.min(SWEEP_INTERVAL_MS, profile.reapAfter / 2)
  let sweepAt = init.start + sweepIntervalMs

  const notify = (event: MemberEvent, member: Member): void => {
    if (member.id !== self && !member.reaped) init.notify(event, viewOf(member))
  }
  const place = ({ id, status, entry }: Member): void => {
    if (entry.record.body.class === 'intermittent') overlay.put(id, 'none')
    else if (entry.record.body.presence === 'left') overlay.put(id, 'none')
    // Keep redialling a dismissed (force-left) member like a failed one, because the operator may have dismissed a
    // whole site that later comes back.
    else overlay.put(id, status === 'failed' || status === 'left' ? 'lost' : 'live')
  }
  /** How often news of an online device arrives. A metered node learns of other devices only when it syncs. */
  const newsIntervalMs = ({ entry }: Member): number => {
    if (isMetered(table.entries.get(self)?.record.body)) return meteredSyncMs(table.entries.size)
    return isMetered(entry.record.body) ? METERED_KEEPALIVE_MS : profile.announceInterval
  }
  const presence = (now: Millis, member: Member): Status => {
    const quiet = now - member.heardAt
    if (quiet > (member.entry.record.body.contactDeadline ?? CONTACT_DEADLINE_MS)) return 'overdue'
    return quiet > 2 * newsIntervalMs(member) ? 'away' : 'alive'
  }
  const dismissal = ({ entry }: Member) => dismissalOf(entry.record, entry.dismissals)
  const statusOf = (now: Millis, member: Member): Status => {
    const status = detectedStatus(now, member)
    const missing = status === 'failed' || status === 'overdue'
    return missing && dismissal(member) !== undefined ? 'left' : status
  }
  const detectedStatus = (now: Millis, member: Member): Status => {
    const { body } = member.entry.record
    if (body.presence === 'left') return 'left'
    if (member.id === self) return 'alive'
    if (body.class === 'intermittent') return presence(now, member)
    if (!member.entry.suspected) return 'alive'
    if (member.missing || timers.hasFailed(now, member)) return 'failed'
    return timers.suspected(member) ? 'suspect' : 'alive'
  }
  const setStatus = (now: Millis, member: Member, status: Status, since: Millis = now): void => {
    const goodbye = member.entry.record.body.presence === 'left'
    const known = member.missing
    member.missing = status === 'failed' || status === 'overdue' || (status === 'left' && !goodbye)
    member.status = status
    member.since = since
    member.reaped = false
    if (isGone(member)) timers.cancel(member)
    if (status === 'left' && goodbye) book.forget(now, member.id)
    // Report the failure, unless the member failed long ago and is known only because a peer still lists it.
    if (member.missing && !known && status !== 'overdue' && now - since < profile.reapAfter) init.failed(member.id)
  }
  /**
   * Removes a member from the member list after `force-leave --prune`. As with a reaped member, its signed statements
   * stay in the replicated membership table.
   */
  const prune = (member: Member): void => {
    if (member.status !== 'left' || member.reaped || dismissal(member)?.body.prune !== true) return
    notify('reap', member)
    member.reaped = true
  }

  const lastSignedAt = (now: Millis, { record, healthReport }: MemberEntry): Millis =>
    millis(Math.min(now, Math.max(record.clock, healthReport?.clock ?? 0) + init.leadMs()))
  const markRestored = (validForMs: number): void => {
    restored = new Set([...intermittent].filter(node => node !== self))
    restoredValidForMs = validForMs
  }
  const validForMs = (): number => {
    // A node that has heard from nobody since its downtime cannot conclude that it is the only online host.
    const hasNews = table.entries.size > restored.size + 1
    return Math.min(devicesValidForMs(members, self), hasNews ? Number.POSITIVE_INFINITY : restoredValidForMs)
  }

  const introduce = (now: Millis, node: NodeId): void => {
    const entry = table.entries.get(node)!
    const { record, suspicions } = entry
    const signedAt = lastSignedAt(now, entry)
    const absent = record.body.class === 'intermittent'
    const member = members.add(node, now)
    if (absent) {
      member.heardAt = signedAt
      intermittent.add(node)
    }
    if (!absent && suspicions.size > 0) timers.update(now, member, true)
    const failsAt = timers.failsAt(now, member)
    const status = statusOf(now, member)
    // After a `force-leave`, the member counts as left from the time of that command. The member's own last statement
    // may be days older.
    const dismissedAt = (dismissal(member)?.clock ?? 0) + init.leadMs()
    const leftAt = record.body.presence === 'left' ? signedAt : Math.max(signedAt, dismissedAt)
    const began = { left: leftAt, overdue: signedAt, failed: failsAt, alive: now, suspect: now, away: now }
    const since = millis(Math.min(now, began[status]))
    setStatus(now, member, status, since)
    const isOver = now - since - extraListedMs(status) >= profile.reapAfter
    member.reaped = isGone(member) ? isOver || dismissal(member)?.body.prune === true : status === 'overdue' && isOver
    place(member)
    notify(EVENT_OF[status], member)
  }

  const forgetMember = (member: Member): void => {
    const { presence, addresses } = member.entry.record.body
    // Keep redialling a member that did not leave gracefully: it may belong to a partitioned site.
    const isKept = presence === 'here' && dismissal(member)?.body.prune !== true
    const evicted = isKept ? book.keep(member.id, addresses) : undefined
    overlay.put(member.id, isKept && member.entry.record.body.class !== 'intermittent' ? 'lost' : 'none')
    if (evicted !== undefined) overlay.put(evicted, 'none')
    timers.cancel(member)
    intermittent.delete(member.id)
    restored.delete(member.id)
    members.delete(member)
    table.remove(member.id)
  }

  const sweep = (now: Millis): void => {
    sweepAt = now + sweepIntervalMs
    const reaped: Member[] = []
    for (const member of members.having('failed', 'left', 'overdue')) {
      const absence = now - member.since - extraListedMs(member.status)
      if (!member.reaped && absence >= profile.reapAfter) {
        notify('reap', member)
        member.reaped = true
      }
      if (member.reaped && absence >= profile.reapAfter + REMEMBERED_MS) forgetMember(member)
      else if (member.reaped) reaped.push(member)
    }
    if (reaped.length > MAX_REAPED) {
      reaped.sort((a, b) => b.since - a.since)
      for (const member of reaped.slice(MAX_REAPED)) forgetMember(member)
    }
    for (const node of intermittent) {
      const member = members.get(node)!
      if (member.id === self || member.entry.record.body.presence === 'left') continue
      const status = statusOf(now, member)
      if (status === member.status) continue
      setStatus(now, member, status)
      notify(EVENT_OF[status], member)
      prune(member)
    }
  }

  return {
    members,
    reflect(now, node, change) {
      const known = members.get(node)
      if (known === undefined) return introduce(now, node)
      const { body } = known.entry.record
      // If the member is marked as left, e.g. by force-leave, do not count its health report as contact: the report may
      // be an old one that arrived late. A member that is really alive will send a new member record.
      if (change.record || (change.healthReport && known.status !== 'left'))
        known.heardAt = restored.delete(node) ? millis(Math.max(known.heardAt, lastSignedAt(now, known.entry))) : now
      if (change.healthReport && known.entry.healthReport?.body.coordinate !== undefined) known.coordinate = undefined
      if (body.class === 'intermittent') {
        intermittent.add(node)
        timers.cancel(known)
      } else if (node !== self) {
        if (change.record) intermittent.delete(node)
        timers.update(now, known, false)
      }
      const before = known.status
      const status = statusOf(now, known)
      // List a pruned member again when it publishes a newer record, even if that record says that it left.
      const relisted = before === 'left' && known.reaped && change.record
      if (before !== status || relisted) setStatus(now, known, status)
      else if (isGone(known)) timers.cancel(known)
      if (before !== status || change.record) place(known)
      // Emit no join event for a suspect that refutes the suspicion, because it never left.
      if ((before !== status || relisted) && !(before === 'suspect' && status === 'alive'))
        notify(EVENT_OF[status], known)
      else if (change.record || change.healthReport) notify('update', known)
      prune(known)
    },
    heard(now, node) {
      const member = members.get(node)
      if (member !== undefined) member.heardAt = now
    },
    expel(now, node) {
      const member = members.get(node)
      if (member === undefined) table.remove(node)
      else {
        notify('leave', member)
        forgetMember(member)
      }
      book.forget(now, node)
      overlay.put(node, 'none')
    },
    postpone(now, by) {
      for (const node of intermittent) {
        const member = members.get(node)!
        member.heardAt = millis(Math.min(now, member.heardAt + by))
      }
    },
    relearn(absentMs) {
      const limitMs = validForMs()
      for (const member of [...members.values()])
        if (member.id !== self && !(absentMs < limitMs && isDevice(member))) forgetMember(member)
      markRestored(limitMs)
    },
    markRestored,
    isRestored: node => restored.has(node),
    devicesValidForMs: validForMs,
    wake(now) {
      for (const node of timers.expire(now)) {
        const member = members.get(node)!
        const status = dismissal(member) === undefined ? 'failed' : 'left'
        setStatus(now, member, status)
        place(member)
        notify(EVENT_OF[status], member)
        prune(member)
      }
      if (now >= sweepAt) sweep(now)
    },
    nextAt: () => Math.min(timers.nextAt(), sweepAt),
    copy: other => members.copy(other.members),
  }
}

const extraListedMs = (status: Status): number => (status === 'overdue' ? OVERDUE_LISTED_MS : 0)
const isGone = ({ status }: Member): boolean => status === 'failed' || status === 'left'
