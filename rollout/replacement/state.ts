import {
  backoffMs,
  type Digest,
  type LayerState,
  type Millis,
  millis,
  type Random,
  withJitter,
} from '../../protocol/index.ts'
import type { PermitHolder } from './permit.ts'
import type { LayerFacts, ReplacementStrategy } from './strategies/strategy.ts'
import type { ReplacementTarget } from './target.ts'
import type { Conditions, Consent, Intent, ReleaseIntent, ReplaceIntent, ReplacementEffect } from './types.ts'

/** The delay before a busy hook or flip is tried again. */
const BUSY_MS = 10_000
const RETRY_MS = { first: 500, last: 15_000 }

/** Where a layer's replacement stands. transitions.ts says what happens in each stage. */
export type Stage =
  | { readonly at: 'idle' }
  /** The layer already runs the plan's image but is unhealthy. It gets the plan's deadline to recover. */
  | { readonly at: 'awaiting-health'; readonly plan: Digest }
  /** Puts a first image into an empty slot. No permit is needed, because an empty slot serves nothing. */
  | { readonly at: 'installing'; readonly image: Digest; flips: boolean }
  /** The app must stop on this host. `stops` is set once a quorum read, sent at `since`, has confirmed that. */
  | { readonly at: 'removing'; since: Millis; stops: boolean }
  | { readonly at: 'staging'; wanted: ReplacementTarget }
  | { readonly at: 'readying'; wanted: ReplacementTarget }
  /** `asked` is the ledger version that was known when the pending request was sent. */
  | { readonly at: 'asking'; wanted: ReplacementTarget; asked: number | null }
  | { readonly at: 'draining'; readonly intent: ReplaceIntent }
  | { readonly at: 'rereading'; readonly intent: ReplaceIntent }
  | {
      readonly at: 'flipping'
      readonly intent: ReplaceIntent
      /** When the read of the permit expires. Null when finishing a switch of systems. */
      readonly actBy: Millis | null
      /** The old image's health, which still holds if the flip never starts. */
      readonly before: LayerFacts['health']
      /** Since when a switch of systems is half done. It may have broken the network, so retries need no quorum. */
      halfDoneAt?: Millis
    }
  | Verifying
  /** The new host is verified. The old one rereads the permit, and then drains. */
  | { readonly at: 'handing-over'; readonly intent: ReplaceIntent; drains: boolean }
  /** The new instance is verified and has the traffic. The old one's clients get the time to notice. */
  | { readonly at: 'draining-old'; readonly intent: ReplaceIntent; readonly verified: Verifying }
  /** `verified` is set while the verification can still be taken up again. */
  | { readonly at: 'committing'; readonly intent: ReplaceIntent; readonly verified?: Verifying | undefined }
  /** The update was cancelled, and the layer returns to service. */
  | { readonly at: 'undraining'; readonly intent: ReplaceIntent; readonly reason: string }
  /** The update failed, and the layer returns to the previous image. */
  | { readonly at: 'reverting'; readonly intent: ReplaceIntent }
  /** The layer is back on the previous image, and releases the permit once that is healthy. */
  | {
      readonly at: 'recovering'
      readonly intent: ReplaceIntent
      since: Millis
      readonly outcome: 'rolledback' | 'skipped'
      readonly reason: string
      /** Set while checking whether rolling back the operating system has restored the network. */
      readonly checksContact?: boolean
    }
  | { readonly at: 'releasing'; readonly intent: ReleaseIntent }
  /** The new host has taken over. The intent stays on disk, so that a restarted daemon still terminates this one. */
  | { readonly at: 'retiring'; readonly intent: ReleaseIntent }
  /** The daemon started with an intent on disk, and reads the ledger to see whether the permit is still held. */
  | { readonly at: 'resuming'; readonly intent: Intent }

export type StageAt<At extends Stage['at']> = Extract<Stage, { at: At }>

export interface Verifying {
  readonly at: 'verifying'
  readonly intent: ReplaceIntent
  flippedAt: Millis
  healthySince: Millis | null
  /** Whether peers have been asked to confirm the layer's health, or when to ask them again. */
  confirm: 'not-yet' | 'asked' | Millis
  crashes?: Crashes
  /** Why the layer last stopped being healthy. */
  relapse?: string
  /** The check that rules out a network outage before the image is blamed. */
  contact?: 'asked' | 'checked' | undefined
  /** The deadline passed while the host was offline, and it cannot go back. It may wait for the network for months. */
  awaitsContact: boolean
}

/** Consecutive early exits of the new program. */
export interface Crashes {
  readonly count: number
  /** Why the program exited the last time. */
  readonly reason: string
  /** Milliseconds since the flip that were spent waiting for other hosts, and do not count against the program. */
  readonly excusedFor: number
  /** The failure to report if the pending connectivity check finds that the host is online. */
  failure?: string
}

/** The failed attempts under one plan, and when to try again. */
export interface Setback {
  readonly plan: Digest
  readonly step: 'drain' | 'converge'
  /** The image that failed. Absent if the drain failed, which delays every image of the plan. */
  readonly image?: Digest
  readonly times: number
  readonly until: Millis
  readonly reason: string
}

/** The state of one layer's replacement machine. Only this folder changes it; callers see effects. */
export interface ReplacementState extends LayerFacts {
  readonly strategy: ReplacementStrategy
  readonly permit: PermitHolder
  readonly random: Random
  readonly dateOf: (now: Millis) => Millis
  readonly effects: ReplacementEffect[]
  now: Millis
  stage: Stage
  /** When to retry the stage's step. */
  again: Millis | null
  /** Consecutive failures, which set the backoff. */
  failures: number
  failedFlips: number
  setback: Setback | null
  consent: Consent | null
  /** What the last staged image requires. `refusal` says why this host can never run it. */
  staged: Conditions & { readonly refusal?: string }
  /** The current image of each of the host's other layers. */
  beside: Readonly<Record<string, Digest | null>>
  /** When the host last found that it could not reach its peers. */
  cutOffAt: Millis | null
  waitingFor: string
  announced: string | null
}

export const NO_CONDITIONS: Conditions = { requires: {}, reversible: true }

export function setStatus(m: ReplacementState, actual: LayerState, reason: string): undefined {
  const state = m.strategy.wording.states[actual] ?? actual
  m.waitingFor = reason
  const key = `${state} ${reason}`
  if (m.announced === key) return
  m.announced = key
  m.effects.push({ type: 'state', state, reason })
}

/** Counts a failure, and returns when to try again. */
export function backoff(m: ReplacementState): Millis {
  const wait = backoffMs(RETRY_MS, m.failures)
  m.failures += 1
  return millis(m.now + withJitter(wait, m.random))
}

/** Schedules a retry of the stage's step, and says why. */
export function retryLater(m: ReplacementState, state: LayerState, reason: string, isBusy = false): undefined {
  m.again = isBusy ? millis(m.now + BUSY_MS) : backoff(m)
  setStatus(m, state, reason)
}
