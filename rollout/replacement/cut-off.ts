import type { Digest, Millis } from '../../protocol/index.ts'
import { isLocalToken } from '../ledger/local/ledger.ts'
import { activePhase, isForward } from '../ledger/stages.ts'
import type { ReplacementState, Stage } from './state.ts'
import { outagesCountFrom, timesTried } from './system.ts'
import type { ReleaseIntent, ReplaceIntent } from './types.ts'

// Keeps a network outage from being blamed on the image (invariant I12). A partitioned host cannot have its health
// confirmed, and its checks may need the network, so the host rolls back and retries without recording a failure.
//
// But the image itself may have broken the network, so reconnecting right after a rollback counts as a strike against
// the image. After repeated strikes the host's update fails. The image is still not denied, since a flaky link has the
// same symptoms. An operating system update fails after one strike, because each attempt costs two reboots.

/** Reconnecting this soon after a rollback is a strike against the image. It can take a minute to reach peers again. */
export const PROMPT_RETURN_MS = 90_000
/** After this many consecutive strikes (attempts that seemed to break the network), the image gets one last attempt. */
const MAX_STRIKES = 2

/** Whether the layer is unhealthy during verification or a rollout, when the image could be blamed for it. */
export const isInDoubt = ({ health, stage, ledger, plan, current }: ReplacementState): boolean =>
  health.state !== 'passing' &&
  (stage.at === 'verifying' || (ledger !== null && isForward(activePhase(ledger)) && current === plan?.body.image))

/** Why the new image has missed its deadline, and whether its host was cut off. */
export function missedDeadline(
  m: ReplacementState,
  { intent, flippedAt, healthySince, confirm }: Extract<Stage, { at: 'verifying' }>,
  now: Millis,
): { reason: string; wasCutOff: boolean } {
  const { health, cutOffAt } = m
  const within = `within ${intent.deadline / 1000} s`
  const wasCutOff = cutOffAt !== null && cutOffAt >= outagesCountFrom(m, flippedAt, intent.deadline)
  const isUnconfirmed = confirm !== 'not-yet' || (healthySince !== null && now - healthySince >= intent.minHealthy)
  const detail =
    healthySince === null ? health.reason : `its checks have not passed for ${intent.minHealthy / 1000} s in a row`
  if (!wasCutOff && !isUnconfirmed) return { reason: `not healthy ${within}: ${detail}`, wasCutOff: false }
  const cause = isUnconfirmed
    ? `the host's checks pass, but its peers did not confirm its health ${within}`
    : `the host was cut off from its peers, and not healthy ${within} (${detail})`
  // For a system layer, do not mention a retry, because whether to retry is decided only after the rollback.
  if (m.system !== null) return { reason: cause, wasCutOff: true }
  const next = isLastAttempt(intent)
    ? `giving up after attempt ${MAX_STRIKES + 1}: the host reconnected after each rollback; the image is not denied for future rollouts`
    : 'the host will try again'
  return { reason: `${cause}; ${next}`, wasCutOff: true }
}

export const isLastAttempt = ({ strikes = 0 }: ReplaceIntent): boolean => strikes >= MAX_STRIKES

/**
 * Whether a layer's first image can be rolled back to the built-in fallback, instead of being verified again. Verifying
 * again would outlast the launcher's timeout, and a rollback by the launcher counts as a failure.
 */
export const canFallBack = ({ hasFallback }: ReplacementState, { from }: ReplaceIntent): boolean =>
  hasFallback && from === null

/**
 * Returns the strike count once a permit's release has committed, which proves that the host has reconnected. No
 * strikes are counted with a local ledger, which commits even while offline and has its own retry backoff.
 */
export const strikesAfter = ({ inconclusive, token }: ReleaseIntent, now: Millis): ReplacementState['strikes'] =>
  inconclusive !== undefined && !isLocalToken(token) && now - inconclusive.at < PROMPT_RETURN_MS
    ? { plan: inconclusive.plan, count: inconclusive.strikes + 1 }
    : null

export function strikesAgainst(m: ReplacementState, token: number, plan: Digest, image: Digest): { strikes?: number } {
  if (m.system !== null) return isLocalToken(token) ? {} : { strikes: timesTried(m, plan, image) }
  return m.strikes?.plan === plan ? { strikes: m.strikes.count } : {}
}
