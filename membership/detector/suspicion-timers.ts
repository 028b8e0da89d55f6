import { type Millis, millis, type NodeId, type Suspicion } from '../../protocol/index.ts'
import type { Overlay } from '../overlay/overlay.ts'
import type { Profile } from '../profiles.ts'
import { strength } from '../state/evidence.ts'
import type { Member } from '../state/members.ts'
import type { Atlas, Seat } from '../state/node-index.ts'
import type { Awareness } from './awareness.ts'
import { createDocket } from './deadlines.ts'
import { type Doubt, type Doubts, doubtsOf, NO_DOUBTS, review } from './suspicion-set.ts'
import { ENOUGH, strangerTimeout, suspicionTimeout } from './suspicion-timeout.ts'

/** How often whoever is in question is looked at again: that the rings have caught up, that this node is well again, or that a witness is gone brings a deadline forward without a word. Milliseconds. */
const LOOK_AGAIN = 1_000
/**
 * So many observers have to find a host unreachable, where it has as many that nobody doubts. Three of the five that a member has: on a
 * lossy network two may well be wrong at once. Chosen by judgement; the simulator has looked at this number alone.
 */
const WITNESSES = 3
/**
 * An observer that failed keeps its place for so long as one that cannot speak: who takes it over has not seen the subject's host answer, and
 * can only say that it is silent. Milliseconds; a subject that ended with its observers is through by then.
 */
const LATELY = 10_000
/** Deadlines this close are settled in one go, and when a word was heard is rounded up to it. Milliseconds. */
const GRAIN = 20
/** Not more often than this are all deadlines worked out anew, which depend on who else is in doubt and how well this node is: a tenth of a fleet may end at once. Milliseconds. */
const AFRESH = 100
/** With very many in question it is less often, so that no more than so many deadlines are worked out anew in a second. */
const AFRESH_PER_SECOND = 2_000
const NOBODY: readonly NodeId[] = []

/** Decides when a suspect counts as failed, from the suspicions that this node holds: each member does so by itself, and nobody says it of another. */
export interface Judge {
  /** Brings a member's doubts in line with the suspicions held against it. `introduced`: they came along with the first word of it, and are as old as their authors say. */
  weigh(now: Millis, member: Member, introduced: boolean): void
  /** No longer in question: failed, left or gone. Its doubts are forgotten; the suspicions stay in the table. */
  dismiss(member: Member): void
  /** Those that count as failed now. */
  settle(now: Millis): readonly NodeId[]
  /** True when it counts as failed by now. */
  hasFailed(now: Millis, member: Member): boolean
  /** When it counts as failed unless it refutes; Infinity with no doubts. */
  failsAt(now: Millis, member: Member): number
  /**
   * True when so many of its observers hold as much against it that one more changes nobody's mind. A process that is killed resets ten
   * connections, and each word of it costs every member a message. One word alone is never enough: its author may be revoked, and with it all
   * that it said.
   */
  settled(now: Millis, member: Member, evidence: Suspicion['evidence']): boolean
  /** True when an assigned observer suspects it. */
  suspected(member: Member): boolean
  /** This process stood still for so long, and may have missed every refutation: all deadlines move. */
  postpone(now: Millis, by: number): void
  nextAt(): number
}

/** `failedAt`: when a member came to count as failed; undefined for one that does not. */
export function createJudge(
  profile: Profile,
  overlay: Overlay,
  awareness: Awareness,
  atlas: Atlas,
  failedAt: (slot: number) => Millis | undefined,
): Judge {
  const docket = createDocket()
  let settleAt = Number.POSITIVE_INFINITY
  /** When all deadlines were last worked out anew. */
  let afreshAt = 0
  let timeouts = timeoutsFor(profile, 0)

  const nodeAt = (index: number): NodeId => atlas.seats[docket.slots[index]!]!.node
  const doubtsAgainst = ({ slot }: Member): Doubts => {
    const index = docket.indexOf(slot)
    return index < 0 ? NO_DOUBTS : docket.doubts[index]!
  }
  /** How many of a member's observers have to say that its host is unreachable: as many as can speak, WITNESSES at most. */
  const witnesses = (now: Millis, node: NodeId): number => {
    const isGone = ({ slot }: Seat): boolean => now - (failedAt(slot) ?? Number.NEGATIVE_INFINITY) < LATELY
    let able = 0
    for (const { slot } of overlay.observersOf(node, isGone)) if (docket.indexOf(slot) < 0) able += 1
    return Math.max(1, Math.min(WITNESSES, able))
  }
  /** When it counts as failed. Counting witnesses is what costs: where that cannot matter before `horizon`, the answer may be too early. */
  const deadline = (now: Millis, index: number, horizon = Number.POSITIVE_INFINITY): number => {
    const { since, observers, silentSince, refusedAt, unreachableAt } = docket.doubts[index]!
    if (timeouts.members !== overlay.size) timeouts = timeoutsFor(profile, overlay.size)
    // A node that is unwell itself gives others the more time (Lifeguard §IV-A).
    const stretch = 1 + awareness.score / 4
    const byStrangers = since + timeouts.stranger * stretch
    if (observers === 0) return byStrangers
    const timeout = timeouts.silence[Math.min(ENOUGH, observers - 1)]!
    const alone = Math.min(
      silentSince + timeout * stretch,
      refusedAt + Math.min(profile.refusedGrace, timeout) * stretch,
      byStrangers,
    )
    if (unreachableAt.length === 0) return alone
    const together = unreachableAt[0]! + Math.min(profile.unreachableGrace, timeout) * stretch
    const isAgreed = unreachableAt.length >= WITNESSES && unreachableAt[WITNESSES - 1]! <= together
    if (together >= alone || together > horizon || isAgreed) return Math.min(alone, together)
    const needed = witnesses(now, nodeAt(index))
    return needed > unreachableAt.length ? alone : Math.min(alone, Math.max(unreachableAt[needed - 1]!, together))
  }
  /** Sets when to look at it again, at the latest time that is known to be early enough. */
  const schedule = (now: Millis, index: number): void => {
    const lookAt = deadline(now, index, now + GRAIN)
    docket.lookAt[index] = lookAt
    settleAt = Math.min(settleAt, lookAt, now + LOOK_AGAIN)
  }
  const withDoubt = (doubts: Doubts, observer: NodeId, doubt: Doubt): Doubts =>
    atlas.derived(doubt, doubts, () => doubtsOf(new Map(doubts.by).set(observer, doubt)))
  /** Strangers whom the rings have assigned since. */
  const assign = (index: number): void => {
    for (const [observer, doubt] of docket.doubts[index]!.by)
      if (!doubt.assigned && overlay.mayObserve(observer, nodeAt(index))) {
        const assigned = atlas.derived(doubt, doubt, () => ({ ...doubt, assigned: true }))
        docket.doubts[index] = withDoubt(docket.doubts[index]!, observer, assigned)
      }
  }
  /** With what the table holds against it now, and without what was refuted. */
  const weighed = (now: Millis, { id, entry }: Member, known: Doubts, introduced: boolean): Doubts => {
    const { kept, unweighed } = atlas.derived(entry, known, () => review(known, entry))
    let doubts = kept
    for (const each of unweighed) {
      const { observer, word, earlier } = each
      // Who is lost here may be on the other side of a cut: that he cannot reach somebody says nothing of anybody on this one, who has to be given the time to say so.
      const isBeyond = overlay.isLost(observer)
      const evidence = isBeyond ? 'silence' : word.body.evidence
      if (earlier !== undefined && strength(earlier.evidence) >= strength(evidence)) continue
      const evidentAt = millis(GRAIN * Math.ceil((introduced ? Math.min(now, word.clock) : now) / GRAIN))
      const assigned = overlay.mayObserve(observer, id)
      // All in which members that hear the same word can differ, as one small number.
      const taken = 4 * (evidentAt - word.clock) + (isBeyond ? 2 : 0) + (assigned ? 1 : 0)
      const make = (): Doubt => ({ word, at: earlier?.at ?? evidentAt, evidentAt, evidence, assigned })
      doubts = withDoubt(doubts, observer, atlas.derived(each, taken, make))
    }
    return doubts
  }

  return {
    weigh(now, member, introduced) {
      const doubts = member.entry.suspected ? weighed(now, member, doubtsAgainst(member), introduced) : NO_DOUBTS
      if (doubts === NO_DOUBTS) docket.close(member.slot)
      else schedule(now, docket.file(member.slot, doubts))
    },
    dismiss: member => docket.close(member.slot),
    settle(now) {
      if (now < settleAt) return NOBODY
      const { slots, doubts, lookAt } = docket
      const failed: number[] = []
      const afresh =
        now - afreshAt >= Math.min(LOOK_AGAIN, Math.max(AFRESH, (1_000 * slots.length) / AFRESH_PER_SECOND))
      if (afresh) afreshAt = now
      let next = afreshAt + LOOK_AGAIN
      for (let index = 0; index < slots.length; index++) {
        if (afresh || lookAt[index]! <= now + GRAIN) {
          if (doubts[index]!.strangers) assign(index)
          lookAt[index] = deadline(now, index, now + GRAIN)
          if (lookAt[index]! <= now + GRAIN) failed.push(slots[index]!)
        }
        if (lookAt[index]! < next) next = lookAt[index]!
      }
      // Not before: until all are looked at, those that failed are no witnesses against each other.
      for (const slot of failed) docket.close(slot)
      settleAt = slots.length === 0 ? Number.POSITIVE_INFINITY : Math.max(next, now + GRAIN)
      return failed.map(slot => atlas.seats[slot]!.node)
    },
    hasFailed(now, { slot }) {
      const index = docket.indexOf(slot)
      return index >= 0 && docket.lookAt[index]! <= now && deadline(now, index) <= now
    },
    failsAt(now, { slot }) {
      const index = docket.indexOf(slot)
      return index < 0 ? Number.POSITIVE_INFINITY : deadline(now, index)
    },
    settled(now, member, evidence) {
      const { by } = doubtsAgainst(member)
      let agreeing = 0
      // Its observers in the strictest sense: whoever else is heard for now may be a stranger to a newcomer.
      for (const observer of overlay.observersOf(member.id)) {
        const doubt = by.get(observer.node)
        if (doubt !== undefined && strength(doubt.evidence) >= strength(evidence)) agreeing += 1
      }
      const enough = { refused: 2, unreachable: Math.max(2, witnesses(now, member.id)), silence: 1 + ENOUGH }
      return agreeing >= enough[evidence]
    },
    suspected: member => doubtsAgainst(member).observers > 0,
    postpone(now, by) {
      settleAt = Number.POSITIVE_INFINITY
      const later = (at: Millis): Millis => millis(Math.min(now, at + by))
      for (const [index, doubts] of docket.doubts.entries()) {
        docket.doubts[index] = doubtsOf(
          new Map(
            [...doubts.by].map(([observer, doubt]) => [
              observer,
              { ...doubt, at: later(doubt.at), evidentAt: later(doubt.evidentAt) },
            ]),
          ),
        )
        schedule(now, index)
      }
    },
    nextAt: () => settleAt,
  }
}

/** How long suspicions last in a fleet of so many; those of silence by how many confirm them. */
const timeoutsFor = (profile: Profile, members: number) => ({
  members,
  silence: CONFIRMATIONS.map(confirmations => suspicionTimeout(profile, members, confirmations)),
  stranger: strangerTimeout(profile, members),
})
const CONFIRMATIONS = Array.from({ length: ENOUGH + 1 }, (_, count) => count)
