import { type Millis, millis, type NodeId } from '../../protocol/index.ts'
import { coversApps } from '../ledger/state/state.ts'
import type { LedgerValue, Permit } from '../ledger/state/value.ts'
import type { ReplacementTarget } from './target.ts'
import type {
  Input,
  Intent,
  Outcome,
  ReleaseIntent,
  ReplaceIntent,
  ReplacementEffect,
  ReplacementInput,
} from './types.ts'

/** How long a quorum read of the permit is valid. If the flip has not started by then, the permit is read again. */
export const PERMIT_READ_VALID_MS = millis(5_000)

/**
 * What a quorum read says about the permit.
 * - `outdated`: it answers an earlier read. The daemon may have been suspended since, and lost the permit.
 * - `lost`: the node was written off, or a ledger recovery swapped the permit for one of kind `recover`.
 * - `expired`: the permit was held, but too long ago to act on.
 */
type Reading = 'outdated' | 'no-quorum' | 'lost' | 'expired' | 'held'

/**
 * One layer's permit through its life: ask, hold, reread, release, forget. The intent is on disk from before the layer
 * goes down until the ledger has taken the permit back, so a restarted daemon continues under the same permit.
 */
export class PermitHolder {
  /**
   * Whether a request is in flight, possibly for an image that is no longer wanted. A layer never sends two at once:
   * another layer could ask between the two replies, and the second reply could then carry that layer's permit.
   */
  isAsking = false
  /** The host is leaving the fleet, so it asks for no more permits. */
  isLeaving = false
  /** Set until the intent is on disk. `again` is when to repeat a write that failed. */
  saving: { readonly again: Millis | null } | null = null
  private intent: Intent | null
  private readAt = 0
  private lastReleased: number | null = null
  private readonly node: NodeId
  private readonly effects: ReplacementEffect[]

  constructor(node: NodeId, stored: Intent | null, effects: ReplacementEffect[]) {
    this.node = node
    this.intent = stored
    this.effects = effects
  }

  get token(): number | null {
    return this.intent?.token ?? null
  }

  /** The update that the permit is held for, until its release begins. */
  get update(): ReplaceIntent | undefined {
    return this.intent?.act === 'replace' ? this.intent : undefined
  }

  ask({ converges, failing }: ReplacementTarget): void {
    this.isAsking = true
    this.effects.push({ type: 'ask-permit', converges, failing })
  }

  observe({ type }: ReplacementInput): void {
    if (type === 'granted' || type === 'not-granted') this.isAsking = false
    if (type === 'leaving') this.isLeaving = true
  }

  /** Whether a grant is a late reply to a duplicate request, and names the permit that was released last. */
  wasReleased({ token }: Permit): boolean {
    return token === this.lastReleased
  }

  /** Returns why a granted permit must be given back unused, or undefined if it is fit for this update. */
  reasonToDecline(grant: Input<'granted'>, wanted: ReplacementTarget): string | undefined {
    const { permit, apps = [], mayBeAbandoned } = grant
    if (this.isLeaving) return 'the host is leaving the fleet'
    if (mayBeAbandoned === true) return 'the permit is left over from an earlier request'
    // A `renew` permit is for changes outside a rollout, and the ledger does not record its result.
    if ((permit.kind === 'renew') !== wanted.converges)
      return `the permit was granted for a different operation (${permit.kind})`
    if (permit.kind !== 'renew' && permit.generation !== wanted.generation)
      return `the permit was granted for generation ${permit.generation}, not for the current rollout`
    if (coversApps(permit, apps)) return undefined
    return 'the permit does not cover an app that was added to the host after the permit was granted'
  }

  /** Writes down what the permit is used for. Nothing may be done under it until `saving` is null again. */
  hold(intent: Intent): void {
    this.intent = intent
    this.saving = { again: null }
    this.effects.push({ type: 'persist-intent', intent })
  }

  saved(): void {
    this.saving = null
  }

  saveFailed(again: Millis): void {
    this.saving = { again }
  }

  saveAgain(): void {
    this.hold(this.intent!)
  }

  reread(now: Millis): void {
    this.readAt = now
    this.effects.push({ type: 'reread', asked: now })
  }

  interpret({ asked, value }: Input<'reread'>, now: Millis): Reading {
    if (asked < this.readAt) return 'outdated'
    if (value === null) return 'no-quorum'
    if (!this.isListedIn(value)) return 'lost'
    return now - asked > PERMIT_READ_VALID_MS ? 'expired' : 'held'
  }

  isListedIn({ permits }: LedgerValue): boolean {
    return permits.some(({ node, token }) => node === this.node && token === this.token)
  }

  /** Writes down that the permit will never be used again. `propose` follows once that is on disk. */
  release(intent: ReleaseIntent): void {
    this.lastReleased = intent.token
    this.hold(intent)
  }

  propose({ token, outcome, reason, inconclusive, unproven, interrupted }: ReleaseIntent): void {
    // A node has no result to report if it was interrupted, or has only reached a required intermediate image.
    const result = outcome === 'passed' || interrupted ? 'skipped' : outcome
    const sparesImage = inconclusive !== undefined || unproven || interrupted
    this.effects.push({ type: 'release', token, outcome: result, reason, ...(sparesImage && { inconclusive: true }) })
  }

  /** Deletes the intent, once the ledger no longer holds the permit. */
  forget(): void {
    this.intent = null
    this.effects.push({ type: 'persist-intent', intent: null })
  }

  /**
   * Forgets a permit whose release the voters have not confirmed. It is released again when it turns up, and never used,
   * because a host with a local ledger uses only newly granted permits (`mayBeAbandoned`).
   */
  abandon(): void {
    this.lastReleased = null
    this.forget()
  }
}

/** Returns the record of a permit's release after an update. It carries over whose fault a failure was. */
export function releaseAfter(update: ReplaceIntent, outcome: Outcome, reason: string): ReleaseIntent {
  const { token, plan, to, converges, inconclusiveAt: at, strikes = 0, unproven, interrupted } = update
  const intent: ReleaseIntent = { act: 'release', token, outcome, reason }
  if (outcome !== 'rolledback') return intent
  if (at !== undefined) return { ...intent, outcome: 'skipped', inconclusive: { plan, at, strikes } }
  return {
    ...intent,
    ...(unproven && { unproven }),
    ...(interrupted && { interrupted }),
    ...(converges && { failedToFollow: { plan, image: to } }),
  }
}
