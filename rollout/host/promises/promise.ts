import * as z from 'zod'
import {
  backoffMs,
  fields,
  type Health,
  type Millis,
  millis,
  type PromiseReport,
  type PromiseState,
} from '../../../protocol/index.ts'
import { counted, hoursSchema, keptShare } from './uptime.ts'

export const PROMISE_TIMES_MS = {
  /** How often uptime is recorded. A much longer gap means that the host was suspended, and is not counted. */
  count: 60_000,
  /** The delay before the first uptime figure is published. */
  first: 1_000,
  /** The minimum interval between publishing uptime figures, which change constantly. */
  share: 5 * 60_000,
  /** How often the uptime is persisted. */
  save: 10 * 60_000,
  /**
   * How long the promise must hold before an outage counts as over. A failure within this time belongs to the same
   * outage, so the count of repair attempts is not reset.
   */
  settled: 5 * 60_000,
  /** The cap on the backoff between repairs. */
  longestWait: 60 * 60_000,
  /** Extra time allowed for a TTL report after startup, because the daemon could not receive reports while down. */
  grace: 60_000,
  /** The retry delay when the slot could not be marked for reinstallation, for example on a full disk. */
  taint: 60_000,
} as const

/** How a host promise is monitored and repaired. Times are in milliseconds. */
export interface PromiseRules {
  /** The maximum time between external reports. Undefined if the promise is monitored by a check instead. */
  readonly ttl: number | undefined
  /** `attempts` limits the repairs per outage. `backoff` is the wait after the first repair; later waits double. */
  readonly repair: { readonly attempts: number; readonly backoff: number } | undefined
  /** Whether to reinstall the slot when all repairs have failed. */
  readonly replace: boolean
}

const outageSchema = z.object({
  since: fields.time,
  /** Repairs started so far. */
  attempts: fields.counter,
  /** Whether all repair attempts are used up. */
  exhausted: z.boolean(),
})
/** The state that survives a restart for one promise: a condition on the host that fleetd checks and may repair. */
export const promiseMemorySchema = z.object({
  hours: hoursSchema,
  outage: outageSchema.nullable(),
  brokenAt: fields.time.nullable(),
  repairedAt: fields.time.nullable(),
  /** The last result submitted with `fleetctl report`. `problem` is null if it reported success. */
  report: z.object({ at: fields.time, problem: z.string().nullable() }).nullable(),
})
export type PromiseMemory = z.infer<typeof promiseMemorySchema>

export type PromiseInput =
  | { readonly type: 'wake' }
  /** The latest result of the check. */
  | { readonly type: 'seen'; readonly health: Health; readonly reason: string }
  /** An external report. `problem` is null if the promise holds. */
  | { readonly type: 'reported'; readonly problem: string | null }
  /** Suspends the promise, or resumes it if `reason` is null. */
  | { readonly type: 'suspended'; readonly reason: string | null }
  /** The repair has finished, successfully or not. */
  | { readonly type: 'repaired' }
  /** The slot could not be tainted for reinstallation. */
  | { readonly type: 'not-replaced' }

export type PromiseEffect =
  /** Replaces any earlier wake time. */
  | { readonly type: 'wakeAt'; readonly at: Millis }
  /** Persist `memory()` before running the following effects. */
  | { readonly type: 'save' }
  /** `status()` has changed. */
  | { readonly type: 'changed' }
  | { readonly type: 'repair'; readonly attempt: number; readonly reason: string }
  /** Cancel the running repair. */
  | { readonly type: 'cancel'; readonly reason: string }
  /** An outage began (`broken`) or ended (`mended`). */
  | { readonly type: 'broken'; readonly reason: string }
  | { readonly type: 'mended'; readonly brokenSince: Millis; readonly keptSince: Millis }
  /** All repairs have failed. With `replace`, reinstall the slot; otherwise an operator must step in. */
  | { readonly type: 'exhausted'; readonly attempts: number; readonly replace: boolean; readonly reason: string }

export interface PromiseMachine {
  /** Handles one input and returns the effects to run, in order. */
  step(now: Millis, input: PromiseInput): PromiseEffect[]
  status(): Omit<PromiseReport, 'name'>
  memory(): PromiseMemory
}

/**
 * Creates the state machine of one host promise. A broken promise is repaired a limited number of times with backoff.
 * If that fails, the slot is reinstalled once, if configured, and nothing more is tried until the promise holds again.
 * While the promise is suspended, no repair runs and no uptime or downtime is counted.
 */
export function createPromise(rules: PromiseRules, now: Millis, memory?: PromiseMemory): PromiseMachine {
  let { hours, outage, brokenAt, repairedAt, report } = memory ?? FRESH
  // Saved timestamps can be in the future if the clock was ahead. Clamp them, so that they do not delay the next repair
  // or the report's expiry.
  if (repairedAt !== null && repairedAt > now) repairedAt = now
  if (report !== null && report.at > now) report = { ...report, at: now }
  let seen = report === null ? UNSEEN : reported(report.problem)
  let suspended: string | null = null
  let repairing = false
  /** The start of the current unbroken healthy period. */
  let keptSince: Millis | null = null
  /** No repair or reinstall starts before this time, because the last repair may still take effect. */
  let retryAt: number = outage === null ? now : (repairedAt ?? now) + waitAfter(rules, outage.attempts)
  let countedAt: number = now
  let savedAt: number = now
  let publishedAt: number = now
  const grace = now + Math.min(rules.ttl ?? 0, PROMISE_TIMES_MS.grace)

  const state = (): PromiseState => {
    if (suspended !== null) return 'suspended'
    if (seen.health === 'failing') return repairing ? 'repairing' : 'broken'
    return seen.health === 'passing' ? 'kept' : 'unknown'
  }
  const describe = (reason: string): Omit<PromiseReport, 'name'> => {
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
  let published = describe(why())

  /** When the next external report is due; undefined if the promise uses a check. */
  const reportDue = (): number | undefined =>
    rules.ttl === undefined ? undefined : Math.max((report?.at ?? now) + rules.ttl, grace)

  const count = (at: Millis): void => {
    const was = state()
    // Do not count time during which the host was suspended. Assume a suspend only after twice the interval, since a
    // timer may just be late.
    const watched = at - countedAt <= 2 * PROMISE_TIMES_MS.count
    if (at > countedAt && watched && counts(was)) hours = counted(hours, countedAt, at, was === 'kept')
    countedAt = Math.max(countedAt, at)
  }

  const handle = (at: Millis, input: PromiseInput, effects: PromiseEffect[]): void => {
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
        // On resuming, discard earlier check results: they may describe a program that has since been replaced.
        if (input.reason === null && suspended !== null && rules.ttl === undefined) seen = UNSEEN
        suspended = input.reason
        break
      case 'repaired':
        repairing = false
        retryAt = at + waitAfter(rules, outage?.attempts ?? 1)
        break
      case 'not-replaced':
        if (outage === null) break
        outage = { ...outage, exhausted: false }
        retryAt = at + PROMISE_TIMES_MS.taint
        effects.push({ type: 'save' })
        break
      default:
        return input satisfies never
    }
    const due = reportDue()
    if (due !== undefined && at >= due && seen.health !== 'failing')
      seen = {
        health: 'failing',
        reason: report === null ? 'no report received yet' : `no report received since ${timeOf(report.at)}`,
      }
  }

  const evaluate = (at: Millis, effects: PromiseEffect[]): void => {
    const keptUntilNow = keptSince !== null
    if (suspended !== null || seen.health !== 'passing') keptSince = null
    if (suspended !== null || seen.health === 'unknown') return
    if (seen.health === 'passing') {
      keptSince ??= at
      if (outage === null || at - keptSince < PROMISE_TIMES_MS.settled || repairing) return
      effects.push({ type: 'save' }, { type: 'mended', brokenSince: outage.since, keptSince })
      outage = null
      return
    }
    const { reason } = seen
    if (outage === null || keptUntilNow) brokenAt = at
    if (outage === null) {
      outage = { since: at, attempts: 0, exhausted: false }
      retryAt = at
      effects.push({ type: 'save' }, { type: 'broken', reason })
    }
    if (repairing || outage.exhausted || at < retryAt) return
    const { attempts } = outage
    if (rules.repair !== undefined && attempts < rules.repair.attempts) {
      outage = { ...outage, attempts: attempts + 1 }
      repairing = true
      repairedAt = at
      // Persist the attempt count first, so that a repair that reboots the host cannot cause a reboot loop.
      effects.push({ type: 'save' }, { type: 'repair', attempt: attempts + 1, reason })
      return
    }
    outage = { ...outage, exhausted: true }
    effects.push({ type: 'save' })
    if (rules.repair !== undefined || rules.replace)
      effects.push({ type: 'exhausted', attempts, replace: rules.replace, reason })
  }

  /**
   * Publishes the promise's status if it has changed. With a check, the reason is updated only when the state changes,
   * because the check's output may differ on every run.
   */
  const publish = (at: Millis, effects: PromiseEffect[]): void => {
    const next = describe(rules.ttl === undefined && state() === published.state ? published.reason : why())
    const moved =
      next.state !== published.state ||
      next.reason !== published.reason ||
      next.brokenAt !== published.brokenAt ||
      next.repairedAt !== published.repairedAt
    if (
      !moved &&
      (next.kept === published.kept || (published.kept !== undefined && at - publishedAt < PROMISE_TIMES_MS.share))
    )
      return
    published = next
    publishedAt = at
    effects.push({ type: 'changed' })
  }

  const next = (at: Millis): Millis => {
    const times = [
      at + PROMISE_TIMES_MS.count,
      reportDue() ?? 0,
      keptSince === null ? 0 : keptSince + PROMISE_TIMES_MS.settled,
    ]
    if (seen.health === 'failing') times.push(retryAt)
    if (published.kept === undefined && counts(state())) times.push(at + PROMISE_TIMES_MS.first)
    return millis(Math.min(...times.filter(time => time > at)))
  }

  return {
    step(at, input) {
      const effects: PromiseEffect[] = []
      count(at)
      handle(at, input, effects)
      evaluate(at, effects)
      publish(at, effects)
      if (at - savedAt >= PROMISE_TIMES_MS.save) effects.push({ type: 'save' })
      if (effects.some(({ type }) => type === 'save')) savedAt = at
      effects.push({ type: 'wakeAt', at: next(at) })
      return effects
    },
    status: () => published,
    memory: () => ({ hours, outage, brokenAt, repairedAt, report }),
  }
}

const counts = (state: PromiseState): boolean => state === 'kept' || state === 'broken' || state === 'repairing'
const FRESH: PromiseMemory = { hours: [], outage: null, brokenAt: null, repairedAt: null, report: null }
interface Seen {
  readonly health: Health
  readonly reason: string
}
const UNSEEN: Seen = { health: 'unknown', reason: 'not checked yet' }
const reported = (problem: string | null): Seen =>
  problem === null ? { health: 'passing', reason: '' } : { health: 'failing', reason: problem }

/** Returns the backoff delay after `attempts` repairs in one outage. */
function waitAfter({ repair }: PromiseRules, attempts: number): number {
  if (repair === undefined || attempts === 0) return 0
  const longest = Math.max(PROMISE_TIMES_MS.longestWait, repair.backoff)
  return backoffMs({ first: repair.backoff, last: longest }, Math.min(attempts - 1, 20))
}

const timeOf = (at: Millis): string => `${new Date(at).toISOString().slice(0, 19)}Z`
