import { type Millis, millis, type NodeId, type Random } from '../../../protocol/index.ts'
import type { LedgerValue, Permit } from '../../ledger/value.ts'

/** How long to wait before a drain hook that was busy is asked again, and before it is looked again whether the host is well. Milliseconds. */
const ASK_AGAIN = { busy: 10_000, well: 500 }
/** Backoff of a step that failed: doubling from the first to the last. */
const RETRY = { first: 500, last: 15_000 }
/**
 * How long a host that is in service again keeps its permit while it is not well. Longer would keep from it what may mend it: the image that it is to run
 * next, which it gets under a permit of its own. Who is not well counts as unavailable with or without one. Milliseconds.
 */
export const UNWELL_FOR = 120_000

/**
 * What a drained host has bound itself to, on disk before it acts on it. `leave`: on its way out of service; `stay`: out; `return`: on its way back;
 * `release`: its permit goes back, and nothing is done under it any more, in no later life of the daemon either.
 */
export interface DrainIntent {
  readonly act: 'leave' | 'stay' | 'return' | 'release'
  readonly token: number
  readonly since: Millis
  readonly reason: string
  /** The operators who said so. */
  readonly by: string
  /** What went wrong: why it goes back into service though nobody has said so, or that it is back and not well. '' where nothing did. */
  readonly failure: string
}

export type DrainInput =
  | { readonly type: 'wake' }
  /** An operator's order, found to be one and to be for this node. */
  | { readonly type: 'drain'; readonly reason: string; readonly by: string }
  | { readonly type: 'undrain' }
  | { readonly type: 'granted'; readonly permit: Permit }
  | { readonly type: 'not-granted' }
  | { readonly type: 'persisted' }
  | { readonly type: 'not-persisted'; readonly reason: string }
  /** The hooks of the layers have answered. */
  | { readonly type: 'left'; readonly answer: 'ok' | 'busy' | 'failed'; readonly reason: string }
  | { readonly type: 'returned' }
  | { readonly type: 'return-failed'; readonly reason: string }
  | { readonly type: 'looked'; readonly well: boolean; readonly reason: string }
  /** `gone`: the register has no such permit (any more). */
  | { readonly type: 'released'; readonly gone: boolean; readonly reason: string }
  /** The ledger as last heard of: a hint, which may be old. */
  | { readonly type: 'ledger'; readonly value: LedgerValue }

export type DrainEffect =
  | { readonly type: 'wakeAt'; readonly at: Millis }
  | { readonly type: 'ask-permit' }
  /** fsync, then answer; null forgets it, and is not answered. */
  | { readonly type: 'persist'; readonly intent: DrainIntent | null }
  /** Nobody is sent here any more, and the drain hooks run. May be repeated. */
  | { readonly type: 'leave' }
  /** Back into service: the undrain hooks, or the programs afresh. */
  | { readonly type: 'return' }
  /** Whether the host is well now. */
  | { readonly type: 'look' }
  | { readonly type: 'release'; readonly token: number }

export interface Drain {
  step(now: Millis, input: DrainInput): DrainEffect[]
  view(): {
    /** Null while the host is in service as far as drains are concerned. */
    readonly intent: DrainIntent | null
    readonly asking: boolean
    /** Nobody is to be sent to this host. */
    readonly quiet: boolean
    /** In a sentence; '' where it waits for nothing but an operator. */
    readonly waitingFor: string
  }
}

/**
 * A host out of service as a whole, for as long as an operator wants: permit -> intent on disk -> drain hooks -> (until `undrain`) -> back in
 * service and well -> the permit goes back. Whatever happens in between, a host that is out of service holds a permit, so that it counts.
 */
export function createDrain(init: {
  readonly node: NodeId
  /** What was on disk at start. */
  readonly intent: DrainIntent | null
  readonly random: Random
}): Drain {
  const { node, random } = init
  let { intent } = init
  let ordered: { reason: string; by: string } | null = null
  /** Writes that are not on disk yet. */
  let saving = 0
  /** The disk refused the last one. */
  let unsaved = false
  /** The step that is being carried out: no other begins before it has ended. */
  let running = false
  /** What the intent says has been done, in this life of the daemon: the host is out, or back and perhaps not well yet. */
  let done = false
  let again: Millis | null = null
  /** Since when it is in service again without being well. */
  let unwellSince: Millis | null = null
  let failures = 0
  let waitingFor = ''
  let effects: DrainEffect[] = []

  const save = (): void => {
    unsaved = false
    saving += 1
    effects.push({ type: 'persist', intent })
  }
  const bind = (next: DrainIntent): void => {
    done = false
    again = null
    unwellSince = null
    failures = 0
    waitingFor = ''
    intent = next
    save()
  }
  const retry = (now: Millis, reason: string, wait = Math.min(RETRY.last, RETRY.first * 2 ** failures)): void => {
    failures = Math.min(failures + 1, 10)
    waitingFor = reason
    again = millis(now + wait / 2 + random.int(Math.ceil(wait / 2) + 1))
  }

  /** Takes the next step, unless one is under way, or something has to be written or waited for first. */
  const proceed = (now: Millis): void => {
    if (again !== null && now < again) return
    // Also where something is under way, whose end takes the next step: to be woken for it at once, and again, would keep the daemon busy until then.
    again = null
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
        // After a restart its programs may run afresh, and know nothing of it.
        return done ? undefined : { type: 'leave' }
      case 'return':
        return { type: done ? 'look' : 'return' }
      case 'release':
        return { type: 'release', token }
      default:
        return act satisfies never
    }
  }

  const hear = (value: LedgerValue): void => {
    const own = value.permits.find(permit => permit.node === node)
    if (own === undefined) return
    // Granted to an earlier life of the daemon, or to a question that was given up.
    if (intent === null && ordered === null && own.kind === 'drain')
      return bind({
        act: 'release',
        token: own.token,
        since: own.since,
        reason: 'nobody waits for it any more',
        by: '',
        failure: '',
      })
    // Its ledger was recovered, which gave a permit to everybody who may be out of service. Tokens grow: it is no older one.
    if (intent !== null && intent.act !== 'release' && own.kind === 'recover' && own.token > intent.token) {
      intent = { ...intent, token: own.token }
      save()
    }
  }

  const take = (now: Millis, input: DrainInput): void => {
    switch (input.type) {
      case 'wake':
        return
      case 'drain':
        if (intent === null) {
          if (ordered === null) effects.push({ type: 'ask-permit' })
          ordered = { reason: input.reason, by: input.by }
        } else if (intent.act === 'return')
          bind({ ...intent, act: 'leave', reason: input.reason, by: input.by, failure: '' })
        return
      case 'undrain':
        if (intent?.act === 'leave' || intent?.act === 'stay') bind({ ...intent, act: 'return' })
        return
      case 'granted':
        if (ordered === null) return
        bind({ act: 'leave', token: input.permit.token, since: now, ...ordered, failure: '' })
        ordered = null
        return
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
        return retry(now, `cannot go on: ${input.reason}`)
      case 'left':
        running = false
        if (intent?.act !== 'leave' && intent?.act !== 'stay') return
        if (input.answer === 'busy') return retry(now, input.reason, ASK_AGAIN.busy)
        if (input.answer === 'ok') {
          if (intent.act === 'leave') bind({ ...intent, act: 'stay' })
          done = true
          waitingFor = ''
        } else if (intent.act === 'stay') retry(now, input.reason)
        else {
          bind({ ...intent, act: 'return', failure: input.reason })
        }
        return
      case 'returned':
        running = false
        if (intent?.act === 'return') done = true
        return
      case 'return-failed':
        running = false
        if (intent?.act === 'return') retry(now, `cannot go back into service: ${input.reason}`)
        return
      case 'looked':
        running = false
        if (intent?.act !== 'return' || !done) return
        if (input.well) return bind({ ...intent, act: 'release' })
        unwellSince ??= now
        if (now - unwellSince >= UNWELL_FOR)
          return bind({ ...intent, act: 'release', failure: `not well, though back in service: ${input.reason}` })
        return retry(now, `back in service, and not well yet: ${input.reason}`, ASK_AGAIN.well)
      case 'released':
        running = false
        if (!input.gone) return retry(now, `cannot give back its permit: ${input.reason}`)
        intent = null
        waitingFor = ''
        effects.push({ type: 'persist', intent: null })
        return
      case 'ledger':
        return hear(input.value)
      default:
        return input satisfies never
    }
  }

  return {
    step(now, input) {
      effects = []
      take(now, input)
      proceed(now)
      if (again !== null) effects.push({ type: 'wakeAt', at: again })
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
