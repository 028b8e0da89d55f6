import type { Digest, Millis } from '../../protocol/index.ts'
import { isLocalToken } from '../ledger/local/ledger.ts'
import { activePhase, isForward } from '../ledger/rules/stages.ts'
import type { ReplacementState, Stage } from './state.ts'
import { outagesCountFrom, timesTried } from './system.ts'
import type { ReleaseIntent, ReplaceIntent } from './types.ts'

// Keeps a network outage from being blamed on the image (invariant I12). A partitioned host cannot have its health
// confirmed, and its checks may need the network, so the host rolls back and retries without recording a failure.
//
// But the image itself may have broken the network, so reconnecting right after a rollback counts as a strike against
// the image. After repeated strikes the host's update fails. The image is still not denied, since a flaky link has the
// same symptoms. An operating system update fails after one strike, because each attempt costs two reboots.

/**
 * If the host reconnects this soon after a rollback, the new image is suspected of having broken the network. The limit
 * is generous because reaching peers again can take a minute.
 */
export const PROMPT_RETURN_MS = 90_000
/** After this many consecutive strikes (attempts that seemed to break the network), the image gets one last attempt. */
const MAX_STRIKES = 2

/**
 * Whether the layer is unhealthy at a time when its new image could be blamed: while the update is being verified, or
 * while that image's rollout is still in progress.
 */
export const isInDoubt = ({ health, stage, ledger, plan, current }: ReplacementState): boolean =>
  health.state !== 'passing' &&
  (stage.at === 'verifying' || (ledger !== null && isForward(activePhase(ledger)) && current === plan?.body.image))

/**
 * Explains why the new image was not confirmed healthy in time, and whether the host had lost contact with its peers.
 */
export function missedDeadline(
  m: ReplacementState,
  stage: Extract<Stage, { at: 'verifying' }>,
  now: Millis,
): { reason: string; wasCutOff: boolean } {
  const { intent, flippedAt, healthySince, confirm } = stage
  const { cutOffAt } = m
  const within = `within ${intent.deadline / 1000} s`
  const wasCutOff = cutOffAt !== null && cutOffAt >= outagesCountFrom(m, flippedAt, intent.deadline)
  const isUnconfirmed = confirm !== 'not-yet' || (healthySince !== null && now - healthySince >= intent.minHealthy)
  const detail = faultOf(m, stage)
  if (!wasCutOff && !isUnconfirmed) return { reason: `not healthy ${within}: ${detail}`, wasCutOff: false }
  const cause = isUnconfirmed
    ? `the host's checks pass, but its peers did not confirm its health ${within}`
    : `the host was cut off from its peers, and not healthy ${within} (${detail})`
  // For an operating system update, do not mention a retry. The host decides whether to retry only after it has rolled
  // back.
  if (m.system !== null) return { reason: cause, wasCutOff: true }
  const next = isLastAttempt(intent)
    ? `giving up after attempt ${MAX_STRIKES + 1}: the host reconnected after each rollback; the image is not denied for future rollouts`
    : 'the host will try again'
  return { reason: `${cause}; ${next}`, wasCutOff: true }
}

/** Says what is wrong with the new image. A program that keeps failing may look well at the moment of its deadline. */
function faultOf({ health }: ReplacementState, stage: Extract<Stage, { at: 'verifying' }>): string {
  const { intent, healthySince, crashes, relapse } = stage
  const present =
    healthySince === null ? health.reason : `its checks have not passed for ${intent.minHealthy / 1000} s in a row`
  const earlier = crashes?.reason ?? relapse
  if (earlier === undefined) return present
  // After an exit, the health's reason goes on to announce a restart, which the rollback cancels.
  return present.startsWith(earlier) ? earlier : `${present}; before that: ${earlier}`
}

export const isLastAttempt = ({ strikes = 0 }: ReplaceIntent): boolean => strikes >= MAX_STRIKES

/**
 * Whether fleetd is upgrading itself for the first time, and so can return to the packaged fleetd instead of waiting
 * longer to verify the image. Waiting would outlast the launcher's timeout, and a rollback by the launcher counts as a
 * failure.
 */
export const canFallBack = ({ hasFallback }: ReplacementState, { from }: ReplaceIntent): boolean =>
  hasFallback && from === null

/**
 * Counts the strikes against an image: attempts in which the host was cut off but reconnected soon after rolling back.
 * Call it once the permit's release has committed, which proves the reconnection. A local ledger counts no strikes: it
 * commits even while offline, and has its own retry backoff.
 */
export const strikesAfter = ({ inconclusive, token }: ReleaseIntent, now: Millis): ReplacementState['strikes'] =>
  inconclusive !== undefined && !isLocalToken(token) && now - inconclusive.at < PROMPT_RETURN_MS
    ? { plan: inconclusive.plan, count: inconclusive.strikes + 1 }
    : null

export function strikesAgainst(m: ReplacementState, token: number, plan: Digest, image: Digest): { strikes?: number } {
  if (m.system !== null) return isLocalToken(token) ? {} : { strikes: timesTried(m, plan, image) }
  return m.strikes?.plan === plan ? { strikes: m.strikes.count } : {}
}
