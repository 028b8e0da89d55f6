import { backoffMs, type Millis, millis, type NodeId, type Random, withJitter } from '../../../protocol/index.ts'
import type { LedgerValue, Permit } from '../../ledger/state/value.ts'

/** Poll intervals for a busy drain hook and for the host's health. */
const POLL_MS = { busy: 10_000, well: 500 }
/** Exponential backoff for a failed step. */
const RETRY_MS = { first: 500, last: 15_000 }
/**
 * How long a host that is unhealthy after `undrain` keeps its drain permit. Keeping it longer would block the next
 * update, which may be the fix and needs its own permit. An unhealthy host counts against the budget even without a
 * permit.
 */
export const UNHEALTHY_HOLD_MS = 120_000

/**
 * The drain's write-ahead record. `leave`: draining. `stay`: drained. `return`: returning to service. `release`: the
 * permit is being released and must never be used again, even after a restart.
 */
export interface DrainIntent {
  readonly act: 'leave' | 'stay' | 'return' | 'release'
  readonly token: number
  readonly since: Millis
  readonly reason: string
  /** The operators who ordered the drain. */
  readonly by: string
  /** Why the drain was abandoned, or why the host is unhealthy after returning to service; '' if nothing went wrong. */
  readonly failure: string
}

export type DrainInput =
  | { readonly type: 'wake' }
  /** A verified operator command addressed to this node. */
  | { readonly type: 'drain'; readonly reason: string; readonly by: string }
  | { readonly type: 'undrain' }
  | { readonly type: 'granted'; readonly permit: Permit }
  | { readonly type: 'not-granted' }
  /** A quorum has granted a new permit for the drain in progress. In another group, its token may be lower. */
  | { readonly type: 'renewed'; readonly permit: Permit }
  | { readonly type: 'persisted' }
  | { readonly type: 'not-persisted'; readonly reason: string }
  /** The layers' drain hooks have finished. */
  | { readonly type: 'left'; readonly answer: 'ok' | 'busy' | 'failed'; readonly reason: string }
  | { readonly type: 'returned' }
  | { readonly type: 'return-failed'; readonly reason: string }
  | { readonly type: 'looked'; readonly well: boolean; readonly reason: string }
  /** `gone`: the ledger no longer holds the permit. */
  | { readonly type: 'released'; readonly gone: boolean; readonly reason: string }
  /** The last known ledger value. Only a hint: it may be stale. */
  | { readonly type: 'ledger'; readonly value: LedgerValue }

export type DrainEffect =
  | { readonly type: 'wakeAt'; readonly at: Millis }
  | { readonly type: 'ask-permit' }
  /**
   * Writes the intent to disk and replies after fsync. If `intent` is null, deletes the stored one without replying.
   */
  | { readonly type: 'persist'; readonly intent: DrainIntent | null }
  /** Stop routing traffic to this host and run the drain hooks. May be repeated. */
  | { readonly type: 'leave' }
  /** Return to service: run the undrain hooks or restart the programs. */
  | { readonly type: 'return' }
  /** Check the host's health. */
  | { readonly type: 'check-health' }
  | { readonly type: 'release'; readonly token: number }

export interface Drain {
  step(now: Millis, input: DrainInput): DrainEffect[]
  view(): {
    /** The record of the current drain. Null while the host is not drained. */
    readonly intent: DrainIntent | null
    readonly asking: boolean
    /** No traffic should be routed to this host. */
    readonly quiet: boolean
    /** What the drain is waiting for, as text for display. Empty if the drain is only waiting for an operator. */
    readonly waitingFor: string
  }
}

/**
 * Drains a whole host until an operator undrains it: permit -> persist intent -> drain hooks -> wait for `undrain` ->
 * back in service and healthy -> release. The host holds a permit whenever it is out of service.
 */
export function createDrain(init: {
  readonly node: NodeId
  /** The drain's write-ahead record, if one was on disk when the daemon started. */
  readonly intent: DrainIntent | null
  readonly random: Random
}): Drain {
  const { node, random } = init
  let { intent } = init
  let ordered: { reason: string; by: string } | null = null
  /** The number of unfinished disk writes of `intent`, the drain's write-ahead record. */
  let saving = 0
  /** Whether the last attempt to save `intent` to disk failed. */
  let unsaved = false
  /** A step is in progress. Only one runs at a time. */
  let running = false
  /**
   * Whether the drain's current step, as stored in `intent`, has completed since the daemon started. Completing the
   * `return` step, which puts the host back in service, does not imply that the host is healthy.
   */
  let done = false
  let retryAt: Millis | null = null
  /** When the host was first seen unhealthy after returning to service. */
  let unhealthySince: Millis | null = null
  let failures = 0
  let waitingFor = ''
  let effects: DrainEffect[] = []

  const save = (): void => {
    unsaved = false
    saving += 1
    effects.push({ type: 'persist', intent })
  }
  const setIntent = (next: DrainIntent): void => {
    done = false
    retryAt = null
    unhealthySince = null
    failures = 0
    waitingFor = ''
    intent = next
    save()
  }
  const retry = (now: Millis, reason: string, wait = backoffMs(RETRY_MS, failures)): void => {
    failures += 1
    waitingFor = reason
    retryAt = millis(now + withJitter(wait, random))
  }

  /** Starts the next step, unless a step, a write or a backoff is pending. */
  const proceed = (now: Millis): void => {
    if (retryAt !== null && now < retryAt) return
    // Clear `retryAt` even during a step, or a wake time in the past would make the daemon spin until the step ends.
    retryAt = null
    if (intent === null || saving > 0 || running) return
    if (unsaved) return save()
    const effect = stepOf(intent)
    if (effect === undefined) return
    running = true
    effects.push(effect)
  }
  const stepOf = ({ act, token }: DrainIntent): DrainEffect | undefined => {
    switch (act) {
      case 'leave':
        return { type: 'leave' }
      case 'stay':
        // Drain again after a daemon restart, which may have put the programs back in service.
        return done ? undefined : { type: 'leave' }
      case 'return':
        return { type: done ? 'check-health' : 'return' }
      case 'release':
        return { type: 'release', token }
      default:
        return act satisfies never
    }
  }

  const onLedger = (value: LedgerValue): void => {
    const own = value.permits.find(permit => permit.node === node)
    if (own === undefined) return
    // Release an orphaned drain permit, which was granted before a restart or to a request that timed out.
    if (intent === null && ordered === null && own.kind === 'drain')
      return setIntent({
        act: 'release',
        token: own.token,
        since: own.since,
        reason: 'the drain request was abandoned',
        by: '',
        failure: '',
      })
    // If the ledger has a newer permit for this drain, switch to its token. A ledger recovery issues such a permit, and
    // the host may also have taken one after leaving the fleet. Tokens only increase, so a stale value cannot trigger
    // this.
    const isForDrain = own.kind === 'recover' || own.kind === 'drain'
    if (intent !== null && isForDrain && own.token > intent.token) adopt(own)
  }
  const adopt = ({ token }: Permit): void => {
    if (intent === null || intent.act === 'release') return
    intent = { ...intent, token }
    save()
  }

  const handle = (now: Millis, input: DrainInput): void => {
    switch (input.type) {
      case 'wake':
        return
      case 'drain':
        if (intent === null) {
          if (ordered === null) effects.push({ type: 'ask-permit' })
          ordered = { reason: input.reason, by: input.by }
        } else if (intent.act === 'return')
          setIntent({ ...intent, act: 'leave', reason: input.reason, by: input.by, failure: '' })
        return
      case 'undrain':
        if (intent?.act === 'leave' || intent?.act === 'stay') setIntent({ ...intent, act: 'return' })
        return
      case 'granted':
        if (ordered === null) return
        setIntent({ act: 'leave', token: input.permit.token, since: now, ...ordered, failure: '' })
        ordered = null
        return
      case 'renewed':
        return adopt(input.permit)
      case 'not-granted':
        ordered = null
        return
      case 'persisted':
        saving -= 1
        return
      case 'not-persisted':
        saving -= 1
        if (saving > 0) return
        unsaved = true
        return retry(now, `cannot save the drain state: ${input.reason}`)
      case 'left':
        running = false
        if (intent?.act !== 'leave' && intent?.act !== 'stay') return
        if (input.answer === 'busy') return retry(now, input.reason, POLL_MS.busy)
        if (input.answer === 'ok') {
          if (intent.act === 'leave') setIntent({ ...intent, act: 'stay' })
          done = true
          waitingFor = ''
        } else if (intent.act === 'stay') retry(now, input.reason)
        else {
          setIntent({ ...intent, act: 'return', failure: input.reason })
        }
        return
      case 'returned':
        running = false
        if (intent?.act === 'return') done = true
        return
      case 'return-failed':
        running = false
        if (intent?.act === 'return') retry(now, `cannot return to service: ${input.reason}`)
        return
      case 'looked':
        running = false
        if (intent?.act !== 'return' || !done) return
        if (input.well) return setIntent({ ...intent, act: 'release' })
        unhealthySince ??= now
        if (now - unhealthySince >= UNHEALTHY_HOLD_MS)
          return setIntent({
            ...intent,
            act: 'release',
            failure: `the host was still unhealthy after the drain ended: ${input.reason}`,
          })
        return retry(now, `back in service, waiting to become healthy: ${input.reason}`, POLL_MS.well)
      case 'released':
        running = false
        if (!input.gone) return retry(now, `cannot release the permit: ${input.reason}`)
        intent = null
        waitingFor = ''
        effects.push({ type: 'persist', intent: null })
        return
      case 'ledger':
        return onLedger(input.value)
      default:
        return input satisfies never
    }
  }

  return {
    step(now, input) {
      effects = []
      handle(now, input)
      proceed(now)
      if (retryAt !== null) effects.push({ type: 'wakeAt', at: retryAt })
      return effects
    },
    view: () => ({
      intent,
      asking: ordered !== null,
      quiet: intent !== null && (intent.act === 'leave' || intent.act === 'stay' || (intent.act === 'return' && !done)),
      waitingFor,
    }),
  }
}
