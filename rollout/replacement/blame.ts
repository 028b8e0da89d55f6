import type { Digest, Millis } from '../../protocol/index.ts'
import { isLocalToken } from '../ledger/local/ledger.ts'
import type { ReleaseIntent, ReplaceIntent } from './types.ts'

// Decides whose fault a failure is, so that an image is denied only for what it did (invariant I12).

/**
 * If the host reconnects this soon after a rollback, the new image is suspected of having broken the network. The limit
 * is generous because reaching peers again can take a minute.
 */
export const PROMPT_RETURN_MS = 90_000
/** After this many consecutive strikes, the image gets one last attempt. */
export const MAX_STRIKES = 2

/**
 * - `image`: the host's update fails, and the image is denied.
 * - `unproven`: the host's update fails, but the image is not denied.
 * - `network`: there is no result, and the host tries again.
 * - `nobody`: there is no result, and the host has not failed.
 */
export type Fault = 'image' | 'unproven' | 'network' | 'nobody'

export type Symptom =
  /** The checks fail, or the program keeps exiting. */
  | 'unhealthy'
  /** The checks pass, but no peers confirm it. */
  | 'unconfirmed'
  /** The checks fail during a drain, a reboot or another layer's catch-up. */
  | 'taken-down'
  /** This host can never run the image. */
  | 'unsuitable-host'
  | 'flip-failed'
  /** The command that switches systems has not succeeded by the deadline. It may be waiting for the network. */
  | 'flip-overdue'
  /** A trial boot could not be set up, or ended in what may have been a power cut. */
  | 'trial-incomplete'
  | 'rollout-reversed'
  /** The host rolled its system back because it was cut off, and has then checked its network again. */
  | 'network-rechecked'
  /** The old system fails too, probably because of the disk or app data that both systems use. */
  | 'old-system-unhealthy'
  | 'rollback-refused'

export interface Facts {
  readonly symptom: Symptom
  /** The host could not reach its peers at the time. */
  readonly wasCutOff: boolean
  /** The number of earlier attempts in which the host was cut off, and reconnected once it had rolled back. */
  readonly strikes: number
  /** The permit is from the host's local ledger. */
  readonly isLocal: boolean
  /** The verdict so far, if this attempt has already failed. */
  readonly earlier?: Fault | undefined
}

export function whoseFault({ symptom, wasCutOff, strikes, isLocal, earlier }: Facts): Fault {
  switch (symptom) {
    case 'unhealthy':
    case 'unconfirmed':
      if (symptom === 'unhealthy' && !wasCutOff) return 'image'
      // The image itself may be what breaks the network, but a flaky link has the same symptoms.
      return strikes < MAX_STRIKES ? 'network' : 'unproven'
    case 'network-rechecked':
      // One strike is enough for a system, because each attempt costs two reboots.
      return wasCutOff ? 'network' : 'unproven'
    case 'flip-failed':
      return 'image'
    case 'unsuitable-host':
    case 'flip-overdue':
    case 'trial-incomplete':
      return 'unproven'
    case 'taken-down':
      return 'nobody'
    case 'rollout-reversed':
      // A local ledger would retry an update that ended without a failure.
      return isLocal ? 'image' : 'nobody'
    case 'old-system-unhealthy':
      return earlier === 'network' ? 'network' : 'unproven'
    case 'rollback-refused':
      // A host that stays on the new image cannot try again.
      return earlier === undefined || earlier === 'network' ? 'unproven' : earlier
  }
}

export const factsOf = (intent: ReplaceIntent, symptom: Symptom, wasCutOff: boolean): Facts => ({
  symptom,
  wasCutOff,
  strikes: intent.strikes ?? 0,
  isLocal: isLocalToken(intent.token),
  earlier: recordedFault(intent),
})

/** Returns the intent with the verdict on a failure recorded in it. */
export function blame(intent: ReplaceIntent, symptom: Symptom, now: Millis, wasCutOff = false): ReplaceIntent {
  const { inconclusiveAt = now, ...conclusive } = intent
  switch (whoseFault(factsOf(intent, symptom, wasCutOff))) {
    case 'image':
      return conclusive
    case 'unproven':
      return { ...conclusive, unproven: true }
    case 'network':
      return { ...conclusive, inconclusiveAt }
    case 'nobody':
      return { ...conclusive, interrupted: true }
  }
}

export function recordedFault({ failure, inconclusiveAt, unproven, interrupted }: ReplaceIntent): Fault | undefined {
  if (failure === null) return undefined
  if (inconclusiveAt !== undefined) return 'network'
  if (interrupted) return 'nobody'
  return unproven ? 'unproven' : 'image'
}

export interface Strikes {
  readonly plan: Digest
  readonly count: number
}

/**
 * Counts the strikes once a release has committed, which proves that the host has reconnected. A local ledger counts
 * none: it commits even while offline, and has its own retry backoff.
 */
export const strikesAfter = ({ inconclusive, token }: ReleaseIntent, now: Millis): Strikes | null =>
  inconclusive !== undefined && !isLocalToken(token) && now - inconclusive.at < PROMPT_RETURN_MS
    ? { plan: inconclusive.plan, count: inconclusive.strikes + 1 }
    : null
