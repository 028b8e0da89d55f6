import * as z from 'zod'
import {
  fields,
  type Health,
  type Millis,
  millis,
  type PromiseState,
  type PromiseVitals,
} from '../../../protocol/index.ts'
import { counted, hoursSchema, keptShare } from './hours.ts'

/** Milliseconds. */
export const PROMISE_TIMES = {
  /** Time is counted at least so often. What lies further apart was not watched: the host slept. */
  count: 60_000,
  /** After so long there is a share of time to be told. */
  first: 1_000,
  /** The share of time in which it was kept is told anew at most so often: it changes all the time. */
  share: 5 * 60_000,
  /** What was counted is written down so often. */
  save: 10 * 60_000,
  /** Kept for so long, an outage is over. Broken again before, it is the same one, and what was tried for it counts. */
  settled: 5 * 60_000,
  /** Repairs of one outage are never further apart. */
  longestWait: 60 * 60_000,
  /** A daemon that was away took no reports: whoever reports has this long after its start. */
  grace: 60_000,
  /** When the slot could not be marked, such as on a full disk, it is tried again after so long. */
  mark: 60_000,
} as const

/** What is to be done for a promise. Milliseconds. */
export interface PromiseRules {
  /** Somebody has to report in within this time. Undefined where a check looks. */
  readonly ttl: number | undefined
  /** `attempts`: of one outage. `backoff`: from the end of the first to the second; doubles. */
  readonly repair: { readonly attempts: number; readonly backoff: number } | undefined
  /** Whether the slot is put in place afresh when no repair has helped. */
  readonly replace: boolean
}

const outageSchema = z.object({
  since: fields.time,
  /** Repairs that were begun. */
  attempts: fields.counter,
  /** There is nothing more to be tried. */
  exhausted: z.boolean(),
})
/** What survives a restart. */
export const promiseMemorySchema = z.object({
  hours: hoursSchema,
  outage: outageSchema.nullable(),
  brokenAt: fields.time.nullable(),
  repairedAt: fields.time.nullable(),
  /** The last time that somebody reported in, and what was wrong; null: nothing. */
  report: z.object({ at: fields.time, problem: z.string().nullable() }).nullable(),
})
export type PromiseMemory = z.infer<typeof promiseMemorySchema>

export type PromiseInput =
  | { readonly type: 'wake' }
  /** What its check says by now. */
  | { readonly type: 'seen'; readonly health: Health; readonly reason: string }
  /** Somebody reports in; `problem` null: all is well. */
  | { readonly type: 'reported'; readonly problem: string | null }
  /** Why nobody holds the node to it now; null: it has to be kept. */
  | { readonly type: 'suspended'; readonly reason: string | null }
  /** The repair has ended, however it did. */
  | { readonly type: 'repaired' }
  /** The slot was to be put in place afresh, and could not be marked for it. */
  | { readonly type: 'not-replaced' }

export type PromiseEffect =
  /** The latest replaces earlier ones. */
  | { readonly type: 'wakeAt'; readonly at: Millis }
  /** `memory()` is to be on disk before what follows is done. */
  | { readonly type: 'save' }
  /** `vitals()` says something else. */
  | { readonly type: 'changed' }
  | { readonly type: 'repair'; readonly attempt: number; readonly reason: string }
  /** The repair that runs is to end at once. */
  | { readonly type: 'cancel'; readonly reason: string }
  /** An outage began, or is over. */
  | { readonly type: 'broken'; readonly reason: string }
  | { readonly type: 'mended'; readonly brokenSince: Millis; readonly keptSince: Millis }
  /** All that may be tried was tried `attempts` times. With `replace` the slot is to be put in place afresh, otherwise a person is needed. */
  | { readonly type: 'exhausted'; readonly attempts: number; readonly replace: boolean; readonly reason: string }

export interface PromiseMachine {
  /** Takes one input at time `now` and returns what is to be done, in order. */
  step(now: Millis, input: PromiseInput): PromiseEffect[]
  vitals(): Omit<PromiseVitals, 'name'>
  memory(): PromiseMemory
}

/**
 * One promise of one host. Broken, it is repaired, a bounded number of times and ever further apart; then its slot is replaced, where that is
 * wanted, once; then it stays broken until it is kept again. While it is suspended nothing is tried and no time counts.
 */
export function createPromise(rules: PromiseRules, now: Millis, memory?: PromiseMemory): PromiseMachine {
  let { hours, outage, brokenAt, repairedAt, report } = memory ?? FRESH
  // A clock that was ahead when they were written must not put off what comes next.
  if (repairedAt !== null && repairedAt > now) repairedAt = now
  if (report !== null && report.at > now) report = { ...report, at: now }
  let seen = report === null ? UNSEEN : reported(report.problem)
  let suspended: string | null = null
  let repairing = false
  /** Since when it is kept without a break. */
  let keptSince: Millis | null = null
  /** No repair begins before, and nothing else is tried: the last one may still show. */
  let patience: number = outage === null ? now : (repairedAt ?? now) + waitAfter(rules, outage.attempts)
  let countedAt: number = now
  let savedAt: number = now
  let toldAt: number = now
  const grace = now + Math.min(rules.ttl ?? 0, PROMISE_TIMES.grace)

  const state = (): PromiseState => {
    if (suspended !== null) return 'suspended'
    if (seen.health === 'failing') return repairing ? 'repairing' : 'broken'
    return seen.health === 'passing' ? 'kept' : 'unknown'
  }
  const describe = (reason: string): Omit<PromiseVitals, 'name'> => {
    const kept = keptShare(hours)
    return {
      state: state(),
      ...(kept === undefined ? {} : { kept }),
      reason: reason.slice(0, 100),
      ...(brokenAt === null ? {} : { brokenAt }),
      ...(repairedAt === null ? {} : { repairedAt }),
    }
  }
  const why = (): string => suspended ?? (seen.health === 'passing' ? '' : seen.reason)
  let told = describe(why())

  /** When whoever reports is late; undefined where a check looks. */
  const reportDue = (): number | undefined =>
    rules.ttl === undefined ? undefined : Math.max((report?.at ?? now) + rules.ttl, grace)

  const count = (at: Millis): void => {
    const was = state()
    // Twice: a timer may be late, and that is no sleep.
    const watched = at - countedAt <= 2 * PROMISE_TIMES.count
    if (at > countedAt && watched && counts(was)) hours = counted(hours, countedAt, at, was === 'kept')
    countedAt = Math.max(countedAt, at)
  }

  const take = (at: Millis, input: PromiseInput, effects: PromiseEffect[]): void => {
    switch (input.type) {
      case 'wake':
        break
      case 'seen':
        seen = { health: input.health, reason: input.reason }
        break
      case 'reported':
        report = { at, problem: input.problem }
        seen = reported(input.problem)
        effects.push({ type: 'save' })
        break
      case 'suspended':
        if (input.reason !== null && repairing) effects.push({ type: 'cancel', reason: input.reason })
        // What a check saw meanwhile was of a host that did not have to keep it, and perhaps of a program that is gone.
        if (input.reason === null && suspended !== null && rules.ttl === undefined) seen = UNSEEN
        suspended = input.reason
        break
      case 'repaired':
        repairing = false
        patience = at + waitAfter(rules, outage?.attempts ?? 1)
        break
      case 'not-replaced':
        if (outage === null) break
        outage = { ...outage, exhausted: false }
        patience = at + PROMISE_TIMES.mark
        effects.push({ type: 'save' })
        break
      default:
        return input satisfies never
    }
    const due = reportDue()
    if (due !== undefined && at >= due && seen.health !== 'failing')
      seen = {
        health: 'failing',
        reason: report === null ? 'nobody has reported in yet' : `nobody has reported in since ${timeOf(report.at)}`,
      }
  }

  const consider = (at: Millis, effects: PromiseEffect[]): void => {
    const keptUntilNow = keptSince !== null
    if (suspended !== null || seen.health !== 'passing') keptSince = null
    if (suspended !== null || seen.health === 'unknown') return
    if (seen.health === 'passing') {
      keptSince ??= at
      if (outage === null || at - keptSince < PROMISE_TIMES.settled || repairing) return
      effects.push({ type: 'save' }, { type: 'mended', brokenSince: outage.since, keptSince })
      outage = null
      return
    }
    const { reason } = seen
    if (outage === null || keptUntilNow) brokenAt = at
    if (outage === null) {
      outage = { since: at, attempts: 0, exhausted: false }
      patience = at
      effects.push({ type: 'save' }, { type: 'broken', reason })
    }
    if (repairing || outage.exhausted || at < patience) return
    const { attempts } = outage
    if (rules.repair !== undefined && attempts < rules.repair.attempts) {
      outage = { ...outage, attempts: attempts + 1 }
      repairing = true
      repairedAt = at
      // Written first: a repair may restart the host, and must not do so for ever.
      effects.push({ type: 'save' }, { type: 'repair', attempt: attempts + 1, reason })
      return
    }
    outage = { ...outage, exhausted: true }
    effects.push({ type: 'save' })
    if (rules.repair !== undefined || rules.replace)
      effects.push({ type: 'exhausted', attempts, replace: rules.replace, reason })
  }

  /** Its reason is that of when it came into its state: a check may find new words each time. */
  const tell = (at: Millis, effects: PromiseEffect[]): void => {
    const next = describe(state() === told.state ? told.reason : why())
    const moved = next.state !== told.state || next.brokenAt !== told.brokenAt || next.repairedAt !== told.repairedAt
    if (!moved && (next.kept === told.kept || (told.kept !== undefined && at - toldAt < PROMISE_TIMES.share))) return
    told = next
    toldAt = at
    effects.push({ type: 'changed' })
  }

  const next = (at: Millis): Millis => {
    const times = [
      at + PROMISE_TIMES.count,
      reportDue() ?? 0,
      keptSince === null ? 0 : keptSince + PROMISE_TIMES.settled,
    ]
    if (seen.health === 'failing') times.push(patience)
    if (told.kept === undefined && counts(state())) times.push(at + PROMISE_TIMES.first)
    return millis(Math.min(...times.filter(time => time > at)))
  }

  return {
    step(at, input) {
      const effects: PromiseEffect[] = []
      count(at)
      take(at, input, effects)
      consider(at, effects)
      tell(at, effects)
      if (at - savedAt >= PROMISE_TIMES.save) effects.push({ type: 'save' })
      if (effects.some(({ type }) => type === 'save')) savedAt = at
      effects.push({ type: 'wakeAt', at: next(at) })
      return effects
    },
    vitals: () => told,
    memory: () => ({ hours, outage, brokenAt, repairedAt, report }),
  }
}

const counts = (state: PromiseState): boolean => state === 'kept' || state === 'broken' || state === 'repairing'
const FRESH: PromiseMemory = { hours: [], outage: null, brokenAt: null, repairedAt: null, report: null }
interface Seen {
  readonly health: Health
  readonly reason: string
}
const UNSEEN: Seen = { health: 'unknown', reason: 'it was not looked at yet' }
const reported = (problem: string | null): Seen =>
  problem === null ? { health: 'passing', reason: '' } : { health: 'failing', reason: problem }

/** How long after this many repairs of one outage the next thing is tried. */
function waitAfter({ repair }: PromiseRules, attempts: number): number {
  if (repair === undefined || attempts === 0) return 0
  const longest = Math.max(PROMISE_TIMES.longestWait, repair.backoff)
  return Math.min(longest, repair.backoff * 2 ** Math.min(attempts - 1, 20))
}

const timeOf = (at: Millis): string => `${new Date(at).toISOString().slice(0, 19)}Z`
