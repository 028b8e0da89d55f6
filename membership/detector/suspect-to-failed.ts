import { type Millis, millis, type NodeId } from '../../protocol/index.ts'
import type { Overlay } from '../overlay/overlay.ts'
import type { Profile } from '../profiles.ts'
import type { Member } from '../state/members.ts'
import type { IndexedNode, NodeIndex } from '../state/node-index.ts'
import { type SuspicionCause, strength } from '../state/suspicion-cause.ts'
import type { Awareness } from './awareness.ts'
import { createDeadlines } from './deadlines.ts'
import { type HeldSuspicion, NO_SUSPICIONS, review, type SuspicionSet, suspicionSetOf } from './suspicion-set.ts'

/**
 * The number of confirmations that reduce the suspicion timeout to its minimum. Counting the first report, 3 of the 5
 * observers must agree.
 */
export const MAX_CONFIRMATIONS = 2

/**
 * Suspects are rechecked at least this often. Their timeouts can shorten without any new suspicion, after a change in
 * the hash rings, in this node's health score or among the members that monitor them.
 */
const RECHECK_MS = 1_000
/**
 * The number of `unreachable` reports needed to mark a host as failed before the usual timeout. Fewer are needed if the
 * host has fewer observers that are not suspects themselves. The value is three because two of a host's five observers
 * may be wrong at once on a lossy network. It was chosen by judgement; no other value has been simulated.
 */
const UNREACHABLE_QUORUM = 3
/**
 * When a member that monitors a host fails, another takes over. For this long, the new one is not counted among the
 * host's observers. It does not know yet whether the host normally answers TCP probes, so it can report only `silence`,
 * not `unreachable`. The period is long enough to mark a host as failed if it died together with its observers.
 */
const VACANCY_MS = 10_000
/** The timer resolution: deadlines this close together expire in one pass, and receipt times are rounded up to it. */
const GRANULARITY_MS = 20
/**
 * The minimum interval between recomputations of all deadlines. Each deadline depends on the other suspects and on
 * local health. The interval bounds the work when many members, such as a tenth of the fleet, die at once.
 */
const RECOMPUTE_MS = 100
/** With many suspects, recomputation slows down to at most this many deadlines per second. */
const MAX_RECOMPUTED_PER_SECOND = 2_000
const NO_NODES: readonly NodeId[] = []

/**
 * Decides when a suspect becomes `failed`. Every member decides this for itself from the suspicions that it holds;
 * there is no "dead" message. member-status.ts applies the result.
 */
export interface SuspicionTimers {
  /**
   * Updates a member's timer from the stored suspicions against it. Set `introduced` if this node has only just learned
   * of the member. The suspicions' age is then counted from their signed timestamps instead of from now.
   */
  update(now: Millis, member: Member, introduced: boolean): void
  /** Stops the timer of a member that failed, left or was removed. The suspicions against it stay in the table. */
  cancel(member: Member): void
  /** Removes and returns the suspects whose timers have expired: they are now failed. */
  expire(now: Millis): readonly NodeId[]
  /** True if the member is a suspect whose time to refute the suspicion has run out. */
  hasFailed(now: Millis, member: Member): boolean
  /** Returns when the member will be marked failed unless it refutes, or Infinity if it is not a suspect. */
  failsAt(now: Millis, member: Member): number
  /**
   * Whether so many observers have reported `cause`, or a stronger cause, that another report would change nothing.
   * Skipping such reports saves traffic: a killed process resets its connections to ten peers, and each peer's report
   * costs every member a message. A single report is never enough, because it is withdrawn if its sender is revoked.
   */
  isConfirmed(now: Millis, member: Member, cause: SuspicionCause): boolean
  /** True if the member is suspected by one of the nodes that the overlay assigns to monitor it. */
  suspected(member: Member): boolean
  /** When the oldest open suspicion was received, or Infinity if there is none. */
  oldestAt(): number
  /** Postpones all deadlines after this process was paused for `by` ms, since it may have missed refutations. */
  postpone(now: Millis, by: number): void
  nextAt(): number
}

/**
 * Creates the suspicion timers. `failedAt` returns when a member was marked failed, or undefined if it is not failed.
 */
export function createSuspicionTimers(
  profile: Profile,
  overlay: Overlay,
  awareness: Awareness,
  nodeIndex: NodeIndex,
  failedAt: (row: number) => Millis | undefined,
  leadMs: () => number = () => 0,
): SuspicionTimers {
  const deadlines = createDeadlines()
  let expireAt = Number.POSITIVE_INFINITY
  /** When all deadlines were last recomputed. */
  let recomputedAt = 0
  let timeouts = timeoutsFor(profile, 0)

  const nodeAt = (index: number): NodeId => nodeIndex.nodes[deadlines.rows[index]!]!.node
  const suspicionsOf = ({ row }: Member): SuspicionSet => {
    const index = deadlines.indexOf(row)
    return index < 0 ? NO_SUSPICIONS : deadlines.sets[index]!
  }
  /**
   * Returns how many `unreachable` reports are needed to mark a member as failed: one from each observer that is not
   * itself a suspect, up to UNREACHABLE_QUORUM.
   */
  const reportsNeeded = (now: Millis, node: NodeId): number => {
    const isGone = ({ row }: IndexedNode): boolean => now - (failedAt(row) ?? Number.NEGATIVE_INFINITY) < VACANCY_MS
    let able = 0
    for (const { row } of overlay.observersOf(node, isGone)) if (deadlines.indexOf(row) < 0) able += 1
    return Math.max(1, Math.min(UNREACHABLE_QUORUM, able))
  }
  /**
   * Computes when a suspect is declared failed. Counting its observers is expensive, so that is skipped if the deadline
   * would be after `horizon` anyway. A result after `horizon` is therefore only a lower bound.
   */
  const deadline = (now: Millis, index: number, horizon = Number.POSITIVE_INFINITY): number => {
    const { since, observers, silentSince, refusedAt, unreachableAt } = deadlines.sets[index]!
    if (timeouts.members !== overlay.size) timeouts = timeoutsFor(profile, overlay.size)
    // A node that is unhealthy itself gives suspects more time (Lifeguard §IV-A).
    const stretch = 1 + awareness.score / 4
    const byUnassigned = since + timeouts.unassigned * stretch
    if (observers === 0) return byUnassigned
    const timeout = timeouts.silence[Math.min(MAX_CONFIRMATIONS, observers - 1)]!
    const alone = Math.min(
      silentSince + timeout * stretch,
      refusedAt + Math.min(profile.refusedGrace, timeout) * stretch,
      byUnassigned,
    )
    if (unreachableAt.length === 0) return alone
    const together = unreachableAt[0]! + Math.min(profile.unreachableGrace, timeout) * stretch
    const isAgreed = unreachableAt.length >= UNREACHABLE_QUORUM && unreachableAt[UNREACHABLE_QUORUM - 1]! <= together
    if (together >= alone || together > horizon || isAgreed) return Math.min(alone, together)
    const needed = reportsNeeded(now, nodeAt(index))
    return needed > unreachableAt.length ? alone : Math.min(alone, Math.max(unreachableAt[needed - 1]!, together))
  }
  /** Schedules the suspect's next check, no later than its deadline. */
  const schedule = (now: Millis, index: number): void => {
    const checkAt = deadline(now, index, now + GRANULARITY_MS)
    deadlines.checkAt[index] = checkAt
    expireAt = Math.min(expireAt, checkAt, now + RECHECK_MS)
  }
  const withSuspicion = (held: SuspicionSet, observer: NodeId, suspicion: HeldSuspicion): SuspicionSet =>
    nodeIndex.derived(suspicion, held, () => suspicionSetOf(new Map(held.by).set(observer, suspicion)))
  /**
   * Rechecks which suspicions come from nodes that are assigned to monitor the suspect. The hash rings decide this, and
   * they may have changed since a suspicion arrived.
   */
  const assign = (index: number): void => {
    for (const [observer, suspicion] of deadlines.sets[index]!.by)
      if (!suspicion.assigned && overlay.mayObserve(observer, nodeAt(index))) {
        const assigned = nodeIndex.derived(suspicion, suspicion, () => ({ ...suspicion, assigned: true }))
        deadlines.sets[index] = withSuspicion(deadlines.sets[index]!, observer, assigned)
      }
  }
  /** Updates `known` from the member's entry in the membership table: adds new suspicions and drops refuted ones. */
  const updated = (now: Millis, { id, entry }: Member, known: SuspicionSet, introduced: boolean): SuspicionSet => {
    const { kept, added } = nodeIndex.derived(entry, known, () => review(known, entry))
    let held = kept
    for (const each of added) {
      const { observer, statement, earlier } = each
      // If the member that raised the suspicion is itself listed as failed, it may be across a partition, from where
      // every host on this side looks down. Downgrade its evidence to `silence`, so that the suspect has time to
      // refute.
      const observerLost = overlay.isLost(observer)
      const cause = observerLost ? 'silence' : statement.body.evidence
      if (earlier !== undefined && strength(earlier.cause) >= strength(cause)) continue
      const causeAt = millis(
        GRANULARITY_MS * Math.ceil((introduced ? Math.min(now, statement.clock + leadMs()) : now) / GRANULARITY_MS),
      )
      const assigned = overlay.mayObserve(observer, id)
      // In the simulator, nodes share cached suspicion objects. This cache key therefore encodes everything that can
      // differ between nodes that receive the same statement.
      const taken = 4 * (causeAt - statement.clock) + (observerLost ? 2 : 0) + (assigned ? 1 : 0)
      const make = (): HeldSuspicion => ({ statement, at: earlier?.at ?? causeAt, causeAt, cause, assigned })
      held = withSuspicion(held, observer, nodeIndex.derived(each, taken, make))
    }
    return held
  }

  return {
    update(now, member, introduced) {
      const held = member.entry.suspected ? updated(now, member, suspicionsOf(member), introduced) : NO_SUSPICIONS
      if (held === NO_SUSPICIONS) deadlines.close(member.row)
      else schedule(now, deadlines.put(member.row, held))
    },
    cancel: member => deadlines.close(member.row),
    expire(now) {
      if (now < expireAt) return NO_NODES
      const { rows, sets, checkAt } = deadlines
      const failed: number[] = []
      const recompute =
        now - recomputedAt >=
        Math.min(RECHECK_MS, Math.max(RECOMPUTE_MS, (1_000 * rows.length) / MAX_RECOMPUTED_PER_SECOND))
      if (recompute) recomputedAt = now
      let next = recomputedAt + RECHECK_MS
      for (let index = 0; index < rows.length; index++) {
        if (recompute || checkAt[index]! <= now + GRANULARITY_MS) {
          if (sets[index]!.hasUnassigned) assign(index)
          checkAt[index] = deadline(now, index, now + GRANULARITY_MS)
          if (checkAt[index]! <= now + GRANULARITY_MS) failed.push(rows[index]!)
        }
        if (checkAt[index]! < next) next = checkAt[index]!
      }
      // Remove expired suspects only after the scan. Otherwise, a suspect removed early would count as a healthy
      // observer of the others that fail in the same scan.
      for (const row of failed) deadlines.close(row)
      expireAt = rows.length === 0 ? Number.POSITIVE_INFINITY : Math.max(next, now + GRANULARITY_MS)
      return failed.map(row => nodeIndex.nodes[row]!.node)
    },
    hasFailed(now, { row }) {
      const index = deadlines.indexOf(row)
      return index >= 0 && deadlines.checkAt[index]! <= now && deadline(now, index) <= now
    },
    failsAt(now, { row }) {
      const index = deadlines.indexOf(row)
      return index < 0 ? Number.POSITIVE_INFINITY : deadline(now, index)
    },
    isConfirmed(now, member, cause) {
      const { by } = suspicionsOf(member)
      let agreeing = 0
      // Count only the nodes that the hash rings assign to monitor this member. Reports from nearby nodes are accepted
      // elsewhere (OBSERVER_TOLERANCE), but a newly joined node might not count them.
      for (const observer of overlay.observersOf(member.id)) {
        const suspicion = by.get(observer.node)
        if (suspicion !== undefined && strength(suspicion.cause) >= strength(cause)) agreeing += 1
      }
      const enough = {
        refused: 2,
        unreachable: Math.max(2, reportsNeeded(now, member.id)),
        silence: 1 + MAX_CONFIRMATIONS,
      }
      return agreeing >= enough[cause]
    },
    suspected: member => suspicionsOf(member).observers > 0,
    oldestAt: () => deadlines.sets.reduce((oldest, { since }) => Math.min(oldest, since), Number.POSITIVE_INFINITY),
    postpone(now, by) {
      expireAt = Number.POSITIVE_INFINITY
      const later = (at: Millis): Millis => millis(Math.min(now, at + by))
      for (const [index, held] of deadlines.sets.entries()) {
        deadlines.sets[index] = suspicionSetOf(
          new Map(
            [...held.by].map(([observer, suspicion]) => [
              observer,
              { ...suspicion, at: later(suspicion.at), causeAt: later(suspicion.causeAt) },
            ]),
          ),
        )
        schedule(now, index)
      }
    },
    nextAt: () => expireAt,
  }
}

/**
 * Suspicion timeouts for a fleet size. `silence[n]` is the timeout for a silent member once n more observers have
 * confirmed the suspicion.
 */
const timeoutsFor = (profile: Profile, members: number) => ({
  members,
  silence: CONFIRMATIONS.map(confirmations => suspicionTimeout(profile, members, confirmations)),
  unassigned: unassignedTimeout(profile, members),
})
const CONFIRMATIONS = Array.from({ length: MAX_CONFIRMATIONS + 1 }, (_, count) => count)

/** Minimum timeout in ms for a `silence` suspicion: `mult * max(1, log10 N) * interval`, as in memberlist. */
export const suspicionMin = (profile: Profile, members: number): number =>
  profile.suspicionMult * Math.max(1, Math.log10(Math.max(1, members))) * profile.probeInterval

/**
 * Milliseconds from the start of a `silence` suspicion until the subject is marked failed.
 *
 * `max - (max - min) * ln(confirmations + 1) / ln(k + 1)`, at least min, with max = maxMult * min: Lifeguard
 * (arXiv 1707.00788, §IV-B) with k = 2. `confirmations` counts the observers beyond the first.
 * In a fleet too small to supply k confirmations, the timeout is min.
 */
export function suspicionTimeout(profile: Profile, members: number, confirmations: number): number {
  const min = suspicionMin(profile, members)
  if (members - 2 < MAX_CONFIRMATIONS) return min
  const max = profile.suspicionMaxMult * min
  return Math.max(min, max - ((max - min) * Math.log(confirmations + 1)) / Math.log(MAX_CONFIRMATIONS + 1))
}

/**
 * The timeout for a suspicion raised by a member that, in this node's view, is not one of the subject's observers. The
 * timeout is long enough for any reachable subject to refute. If such suspicions were ignored, a member that died while
 * its observers were changing would still look alive to nodes that joined later.
 */
export const unassignedTimeout = (profile: Profile, members: number): number =>
  2 * profile.suspicionMaxMult * suspicionMin(profile, members)
