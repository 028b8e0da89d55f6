import {
  backoffMs,
  type Digest,
  type Health,
  type LayerState,
  type Millis,
  millis,
  type NodeId,
  type Plan,
  type Random,
  type Statement,
  withJitter,
} from '../../protocol/index.ts'
import { isLocalLedger } from '../ledger/local/ledger.ts'
import { isNewer } from '../ledger/paxos/position.ts'
import { appState } from '../ledger/state/read.ts'
import type { AppState, LedgerValue, Permit, PlanLookup } from '../ledger/state/value.ts'
import type { HostLabels } from '../placement/index.ts'
import type { ReplacementTarget } from './target.ts'
import type {
  Attempts,
  Conditions,
  Consent,
  Intent,
  Mark,
  ReleaseIntent,
  ReplaceIntent,
  ReplacementEffect,
  SystemInit,
} from './types.ts'

/** Retry delays for a busy hook or flip, and for peers that have not confirmed the node's health. */
export const POLL_MS = { busy: 10_000, firstConfirm: 50, confirm: 1_000 }
/** Exponential backoff for a failed step. */
const RETRY_MS = { first: 500, last: 15_000 }
/**
 * Backoff after a failed drain, and after a failed update outside a rollout (`converge`). Both are long because each
 * attempt restarts the service. The drain backoff soon exceeds the progress deadline, so the rollout pauses and reports
 * the problem.
 */
const SETBACK_MS = { drain: 30_000, converge: 10 * 60_000, factor: 4, last: 6 * 3_600_000 }

/** The failed attempts under one plan, and when to try again. */
interface Setback {
  readonly plan: Digest
  readonly step: 'drain' | 'converge'
  /**
   * The image that failed. Absent if the drain failed instead: the retry delay then applies to every image of the plan.
   */
  readonly image?: Digest
  readonly times: number
  readonly until: Millis
  readonly reason: string
}

/** Tracks consecutive early exits of the new program (see crash-loop.ts). */
export interface Crashes {
  readonly count: number
  /** Why the program exited the last time. */
  readonly reason: string
  /** Time spent waiting for other hosts since the flip, in milliseconds. Excluded from the crash-loop grace period. */
  readonly excusedFor: number
  /** The failure to report if the pending connectivity check finds that the host is online. */
  readonly failure?: string
}

/** The current step of a layer's replacement. */
export type Stage =
  | { readonly at: 'idle' }
  | { readonly at: 'staging'; readonly wanted: ReplacementTarget; readonly again: Millis | null }
  | { readonly at: 'readying'; readonly wanted: ReplacementTarget; readonly again: Millis | null }
  /** `asked`: the ledger version known when the pending request was sent. */
  | {
      readonly at: 'asking'
      readonly wanted: ReplacementTarget
      readonly asked: number | null
      readonly again: Millis | null
    }
  | { readonly at: 'binding'; readonly intent: ReplaceIntent }
  | { readonly at: 'draining'; readonly intent: ReplaceIntent; readonly again: Millis | null }
  | { readonly at: 'rereading'; readonly intent: ReplaceIntent; readonly since: Millis; readonly again: Millis | null }
  /** `before`: the old image's health, restored if the flip never starts. */
  | {
      readonly at: 'flipping'
      readonly intent: ReplaceIntent
      readonly before: ReplacementState['health']
      /**
       * When this daemon resumed an interrupted switch to another operating system image. If set, retries skip the
       * permit check, because the switch may have broken the network.
       */
      readonly resumedAt?: Millis
      readonly again: Millis | null
    }
  | {
      readonly at: 'verifying'
      readonly intent: ReplaceIntent
      readonly flippedAt: Millis
      readonly healthySince: Millis | null
      readonly confirm: 'not-yet' | 'asked' | Millis
      readonly crashes?: Crashes
      /** Why the layer last stopped being healthy. */
      readonly relapse?: string
      /**
       * The progress of the connectivity check. If the new image misses its health deadline or keeps crashing, this
       * check rules out a network outage before the image is blamed.
       */
      readonly contact?: 'asked' | 'checked'
      /**
       * Set if an update missed its health deadline while the host was offline, and cannot roll back. The layer then
       * waits for the network, possibly for months.
       */
      readonly awaitsContact?: true
    }
  | { readonly at: 'committing'; readonly intent: ReplaceIntent; readonly again: Millis | null }
  | { readonly at: 'reverting'; readonly intent: ReplaceIntent; readonly again: Millis | null }
  /** The node is on the previous image, because it reverted or never flipped. It releases the permit once healthy. */
  | {
      readonly at: 'recovering'
      readonly intent: ReplaceIntent
      readonly since: Millis
      readonly outcome: 'rolledback' | 'skipped'
      readonly reason: string
      /** Set while checking whether rolling back the operating system has restored the network. */
      readonly checksContact?: boolean
    }
  /** The layer was drained, but the flip was cancelled, so the layer is returning to service. */
  | {
      readonly at: 'undraining'
      readonly intent: ReplaceIntent
      readonly reason: string
      readonly again: Millis | null
    }
  /**
   * The new host is healthy and confirmed by peers. The old host checks its permit with a quorum read, sent at `since`,
   * and then drains.
   */
  | {
      readonly at: 'handing-over'
      readonly intent: ReplaceIntent
      readonly since: Millis
      readonly drains: boolean
      readonly again: Millis | null
    }
  | { readonly at: 'releasing'; readonly intent: ReleaseIntent; readonly again: Millis | null }
  /** The new host has taken over, and this one only has to leave. */
  | { readonly at: 'retiring'; readonly intent: ReleaseIntent; readonly again: Millis | null }
  /** Restarted with an intent on disk; reading the ledger to see whether the permit is still held. */
  | { readonly at: 'resuming'; readonly intent: Intent; readonly again: Millis | null }
  /** The node already runs the plan's image but is unhealthy. It has until `again` to recover, as after a flip. */
  | { readonly at: 'awaiting-health'; readonly plan: Digest; readonly again: Millis | null }
  /** The app must stop on this host. `stops` is set once a quorum read, sent at `since`, has confirmed the removal. */
  | { readonly at: 'removing'; readonly since: Millis; readonly stops: boolean; readonly again: Millis | null }
  /** Installing the group's image into an empty slot. No permit is needed, because an empty slot serves nothing. */
  | { readonly at: 'installing'; readonly image: Digest; readonly again: Millis | null; readonly flips?: true }

/**
 * The state of one layer's replacement state machine. Only the modules in this folder mutate it; callers see effects.
 */
export interface ReplacementState {
  readonly node: NodeId
  readonly layer: string
  /** The layer is the host itself: an update launches a new host, and this host leaves after the handover. */
  readonly surges: boolean
  readonly removable: boolean
  readonly hasFallback: boolean
  readonly system: SystemInit | null
  isOnTrial: boolean
  attempts: Attempts | null
  readonly random: Random
  readonly dateOf: (now: Millis) => Millis
  stage: Stage
  /** The id under which the rollout's plan lists this node: its own, or that of the host whose place it has taken. */
  seat: NodeId
  current: Digest | null
  /** The last known state of the layer's app, and the plan of its rollout. */
  ledger: AppState | null
  plan: Statement<Plan> | undefined
  newestPlan: Statement<Plan> | undefined
  /** The group-wide ledger value from which `ledger` was derived. */
  value: LedgerValue | null
  plans: PlanLookup
  host: HostLabels
  mark: Mark | null
  consent: Consent | null
  /** What the most recently staged image requires of the host's other layers, and whether it can be rolled back. */
  conditions: Conditions
  /** Why this host can never run the most recently staged image, or null if it can. */
  refusal: string | null
  /** The current image of each of the host's other layers. */
  beside: Readonly<Record<string, Digest | null>>
  health: { state: Health; reason: string }
  /** An intent that is being persisted. All other steps wait for this write. `again`: when to retry a failed write. */
  saving: { intent: Intent; again: Millis | null } | null
  /** The token of the most recently released permit. A late reply to an earlier request may still carry it. */
  givenBack: number | null
  failures: number
  flipFailures: number
  setback: Setback | null
  /** When the host last found that it could not reach its peers. */
  cutOffAt: Millis | null
  strikes: { readonly plan: Digest; readonly count: number } | null
  isLeaving: boolean
  /**
   * Whether a permit request is in flight, possibly for an image that is no longer wanted. A layer never sends two at
   * once: another layer could request a permit between the two replies, and the second reply could then carry that
   * layer's permit.
   */
  isAsking: boolean
  waitingFor: string
  announced: string | null
  effects: ReplacementEffect[]
}

export function setLedger(m: ReplacementState, value: LedgerValue): AppState {
  m.value = value
  m.ledger = appState(value, m.layer, m.plans)
  m.plan = m.ledger.plan === null ? undefined : m.plans(m.ledger.plan)
  m.newestPlan = value.plan === null ? undefined : m.plans(value.plan)
  return m.ledger
}

/**
 * Returns the app's state from a ledger read, and caches the value read. The cache is left unchanged if it is newer or
 * comes from a different ledger: the host may have switched between its local ledger and the group's since the permit
 * was granted.
 */
export function recordRead(m: ReplacementState, read: LedgerValue): AppState {
  const known = m.value ?? read
  const isOutdated = isLocalLedger(known) !== isLocalLedger(read) || isNewer(known, read)
  return isOutdated ? appState(read, m.layer, m.plans) : setLedger(m, read)
}

export function setStatus(m: ReplacementState, said: LayerState, reason: string): void {
  // In a surge, the old host keeps serving until it is drained. Report `verifying` while its replacement starts or
  // reverts, so that the old host does not count as down.
  const state = m.surges && (said === 'starting' || said === 'reverting') ? 'verifying' : said
  m.waitingFor = reason
  const key = `${state} ${reason}`
  if (m.announced === key) return
  m.announced = key
  m.effects.push({ type: 'state', state, reason })
}

export function becomeIdle(m: ReplacementState): void {
  m.stage = { at: 'idle' }
  m.failures = 0
}

export function backoff(m: ReplacementState, now: Millis): Millis {
  const wait = backoffMs(RETRY_MS, m.failures)
  m.failures += 1
  return millis(now + withJitter(wait, m.random))
}

/** Records a failed attempt and sets the backoff. */
export function noteSetback(m: ReplacementState, now: Millis, failure: Omit<Setback, 'times' | 'until'>): void {
  const times = m.setback?.plan === failure.plan && m.setback.step === failure.step ? m.setback.times + 1 : 1
  const wait = backoffMs({ ...SETBACK_MS, first: SETBACK_MS[failure.step] }, times - 1)
  m.setback = { ...failure, times, until: millis(now + wait) }
}

export function save(m: ReplacementState, intent: Intent): void {
  m.saving = { intent, again: null }
  m.effects.push({ type: 'persist-intent', intent })
}

/** Whether a layer in this stage has neither taken a permit nor recorded an update in progress on disk. */
export const holdsNothing = (at: Stage['at']): boolean =>
  at === 'idle' ||
  at === 'staging' ||
  at === 'readying' ||
  at === 'asking' ||
  at === 'installing' ||
  at === 'awaiting-health' ||
  at === 'removing'

/**
 * Whether the layer neither holds a permit nor is about to request one. If so, a permit that is granted late can be
 * released. Keeping it could block other hosts for hours, while this layer waits for a fetch, ready hook, rollout
 * window or backoff.
 */
export function needsNoPermit({ stage, isLeaving, setback }: ReplacementState): boolean {
  if (stage.at === 'installing') return isLeaving || stage.flips !== true
  if (stage.at === 'removing') return isLeaving || !stage.stops
  if (stage.at !== 'asking') return holdsNothing(stage.at)
  const isHeldBack = !stage.wanted.open || stage.again === null || stage.again === setback?.until
  return stage.asked === null && (isLeaving || isHeldBack)
}

/** Returns the permit for this node's operation in progress (`intent`), if the ledger still lists that permit. */
export const heldPermit = (m: ReplacementState, value: Pick<AppState, 'permits'>, intent: Intent): Permit | undefined =>
  value.permits.find(permit => permit.node === m.node && permit.token === intent.token)
