import type { Random } from '../../protocol/index.ts'
import type { ProposerOutcome } from '../ledger/paxos/messages.ts'
import type { Due, Duty, DutyAction, DutyEffect, DutyView, Watch } from './duty.ts'
import { liveVoters } from './voters.ts'

/** Each live voter waits this much longer than the one before it, so that their proposals do not conflict. */
const TURN_MS = 2_000
const JITTER_PER_HOST_MS = 20
/** Timers count whole milliseconds and may fire this much early, which must not cost a second wake-up. */
const TIMER_SLACK_MS = 2

/** A view that lacks only the duty's own clock. */
export type Situation = Omit<DutyView, 'watchedMs'>

/** `since` and `until` are monotonic times. A duty with nothing to wait for sleeps until Infinity. */
type State =
  | { readonly type: 'sleeping'; readonly since: number; readonly until: number }
  | { readonly type: 'loading'; readonly value: DutyView['value'] }
  | { readonly type: 'proposing'; readonly action: DutyAction }

/**
 * Decides when one duty looks and when it proposes. It has at most one proposal in flight, and each is made from a
 * fresh look, so nothing is proposed that stopped being due while it waited for its turn or its retry.
 */
export class DutyScheduler {
  readonly duty: Duty
  readonly #random: Random
  #state: State = { type: 'sleeping', since: 0, until: Number.POSITIVE_INFINITY }
  #watch: Watch | undefined
  #watchedMs = 0
  /** For everything that was due at the last look, the `watchedMs` from which it may be proposed. */
  #readyAt = new Map<string, number>()

  constructor(duty: Duty, random: Random) {
    this.duty = duty
    this.#random = random
  }

  get wakeAt(): number {
    return this.#state.type === 'sleeping' ? this.#state.until : Number.POSITIVE_INFINITY
  }

  observe(situation: Situation): void {
    const view = this.#view(situation)
    const isNew = this.#watch === undefined
    this.#watch = this.duty.applies(view) ? (this.#watch ?? this.duty.start(view)) : undefined
    if (this.#watch === undefined) this.#readyAt.clear()
    const wantsLook = this.#watch?.observe?.(view) === true || isNew
    // A duty that is loading or proposing looks when it has the answer.
    if (this.#state.type === 'sleeping' && (wantsLook || this.#watch === undefined)) this.#sleep(view, 0)
  }

  wake(situation: Situation): DutyEffect[] {
    if (situation.now.monotonic + TIMER_SLACK_MS < this.wakeAt) return []
    this.#countSleep(situation)
    const view = this.#view(situation)
    const needs = this.duty.needs?.(view)
    if (needs === undefined) return this.#look(view)
    this.#state = { type: 'loading', value: view.value }
    return [{ type: 'load', duty: this.duty.name, value: view.value, needs }]
  }

  loaded(situation: Situation): DutyEffect[] {
    // Look at the value that was loaded for, since a newer one may need more.
    return this.#state.type === 'loading' ? this.#look(this.#view({ ...situation, value: this.#state.value })) : []
  }

  answered(situation: Situation, outcome: ProposerOutcome): DutyEffect[] {
    if (this.#state.type !== 'proposing') return []
    const { action } = this.#state
    this.#sleep(situation, this.duty.pacing.gapMs ?? 0)
    if (this.duty.answered !== undefined) return this.duty.answered(action, outcome, situation)
    return outcome.type === 'committed' ? [{ type: 'report', action }] : []
  }

  #look(view: DutyView): DutyEffect[] {
    const { name, pacing } = this.duty
    const findings = this.#watch?.look(view) ?? []
    const due = findings.filter(finding => finding.type === 'due')
    const before = this.#readyAt
    this.#readyAt = new Map(due.map(each => [each.key, before.get(each.key) ?? this.#turnOf(view, each)]))
    const waitMs = ({ key }: Due): number => this.#readyAt.get(key)! - this.#watchedMs
    // Take what has waited longest, so that one proposal that keeps being refused does not block the rest.
    const [next] = due.toSorted((a, b) => waitMs(a) - waitMs(b))
    if (next !== undefined && waitMs(next) <= 0) {
      this.#readyAt.set(next.key, this.#turnOf(view, next) + pacing.retryMs)
      this.#state = { type: 'proposing', action: next.action }
      return [{ type: 'propose', duty: name, action: next.action, timeoutMs: pacing.timeoutMs }]
    }
    const waits = findings.map(finding => (finding.type === 'due' ? waitMs(finding) : finding.inMs))
    this.#sleep(view, Math.min(pacing.everyMs ?? Number.POSITIVE_INFINITY, ...waits))
    return []
  }

  #turnOf(view: DutyView, { rosterSize }: Due): number {
    const votersAhead = this.duty.pacing.takesTurns ? Math.max(0, liveVoters(view).indexOf(view.self)) : 0
    const jitterMs = rosterSize === undefined ? 0 : this.#random.int(JITTER_PER_HOST_MS * rosterSize + 1)
    return this.#watchedMs + TURN_MS * votersAhead + jitterMs
  }

  #sleep(situation: Situation, forMs: number): void {
    this.#countSleep(situation)
    const since = situation.now.monotonic
    const until = this.#watch === undefined ? Number.POSITIVE_INFINITY : since + forMs
    this.#state = { type: 'sleeping', since, until }
  }

  /** Counts the sleep so far as watched, but not the time by which the wake-up is late. */
  #countSleep({ now: { monotonic } }: Situation): void {
    if (this.#state.type !== 'sleeping') return
    const { since, until } = this.#state
    this.#watchedMs += Math.min(monotonic, until) - since
    this.#state = { type: 'sleeping', since: monotonic, until: monotonic }
  }

  #view(situation: Situation): DutyView {
    return { ...situation, watchedMs: this.#watchedMs }
  }
}
