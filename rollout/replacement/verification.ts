import { type Millis, millis } from '../../protocol/index.ts'
import { isLocalLedger } from '../ledger/local/ledger.ts'
import { hasBit } from '../ledger/state/bits.ts'
import { UNHEALTHY } from '../ledger/state/value.ts'
import { type Fault, factsOf, MAX_STRIKES, type Symptom, whoseFault } from './blame.ts'
import { type Crashes, type ReplacementState, setStatus, type Verifying } from './state.ts'
import type { Exit, ReplaceIntent } from './types.ts'

// Gathers the evidence about a new image: its health, its exits, its peers' confirmation, and outages of the network.

/** The first retries come quickly, because usually the new health report just has not reached the peers yet. */
const CONFIRM_MS = { first: 50, last: 1_000 }
/** If the program runs for this long before it exits, the count of consecutive exits is reset. */
const SETTLED_MS = 10_000
const EXITS = { badCommand: 3, other: 5 }
/** The grace period before a crash loop fails the update: the longer of `minMs` and `share` times the deadline. */
const PATIENCE = { minMs: 10_000, share: 1 / 12 }

export const staysHealthy = (m: ReplacementState, { minHealthy }: ReplaceIntent): string =>
  `healthy; must stay healthy until ${new Date(m.dateOf(m.now) + minHealthy).toISOString()}`

export function noteHealth(m: ReplacementState, stage: Verifying): void {
  const { state, reason } = m.health
  if (state === 'passing') {
    if (stage.healthySince === null) setStatus(m, 'verifying', staysHealthy(m, stage.intent))
    stage.healthySince ??= m.now
    return
  }
  if (stage.healthySince !== null) {
    stage.healthySince = null
    stage.confirm = 'not-yet'
    stage.relapse = reason
  }
  setStatus(m, 'verifying', reason)
}

const isHealthyLongEnough = ({ now }: ReplacementState, { healthySince, intent }: Verifying): boolean =>
  healthySince !== null && now - healthySince >= intent.minHealthy

export function askPeersIfDue(m: ReplacementState, stage: Verifying): undefined {
  const { confirm } = stage
  if (!isHealthyLongEnough(m, stage) || confirm === 'asked' || (confirm !== 'not-yet' && m.now < confirm)) return
  stage.confirm = 'asked'
  m.effects.push({ type: 'confirm' })
  // Retries keep the last refusal's reason, to avoid flooding the log.
  if (confirm === 'not-yet') setStatus(m, 'verifying', 'healthy; waiting for peers to confirm it')
}

export const nextConfirmation = (now: Millis, { healthySince }: Verifying): Millis =>
  millis(now + Math.min(CONFIRM_MS.last, Math.max(CONFIRM_MS.first, now - (healthySince ?? 0))))

export function nextCheck(
  { now }: ReplacementState,
  { intent, flippedAt, healthySince, confirm }: Verifying,
): Millis | null {
  const times = [flippedAt + intent.deadline]
  if (healthySince !== null) times.push(healthySince + intent.minHealthy)
  if (typeof confirm === 'number') times.push(confirm)
  const ahead = times.filter(at => at > now)
  return ahead.length === 0 ? null : millis(Math.min(...ahead))
}

/** Checks the network before the image is blamed, since a very recent outage may not have been noticed yet. */
export function checkContact(m: ReplacementState, stage: Verifying): undefined {
  if (stage.contact === undefined) m.effects.push({ type: 'check-contact' })
  stage.contact ??= 'asked'
}

/** Says what has kept the new image from being verified so far, and whose fault that would be. */
export function diagnose(
  m: ReplacementState,
  stage: Verifying,
): { symptom: Symptom; wasCutOff: boolean; fault: Fault } {
  const { intent, flippedAt, confirm } = stage
  // A host that reboots is offline meanwhile, so outages in the first half of the time do not count.
  const countsFrom = m.strategy.reboots ? flippedAt + intent.deadline / 2 : flippedAt
  const wasCutOff = m.cutOffAt !== null && m.cutOffAt >= countsFrom
  const symptom = confirm !== 'not-yet' || isHealthyLongEnough(m, stage) ? 'unconfirmed' : 'unhealthy'
  return { symptom, wasCutOff, fault: whoseFault(factsOf(intent, symptom, wasCutOff)) }
}

export function describeMissedDeadline(m: ReplacementState, stage: Verifying): string {
  const { symptom, fault } = diagnose(m, stage)
  const within = `within ${stage.intent.deadline / 1000} s`
  if (fault === 'image') return `not healthy ${within}: ${describeIllness(m, stage)}`
  const cause =
    symptom === 'unconfirmed'
      ? `the host's checks pass, but its peers did not confirm its health ${within}`
      : `the host was cut off from its peers, and not healthy ${within} (${describeIllness(m, stage)})`
  // Whether a system is tried again is decided only after the rollback.
  if (m.strategy.reboots) return cause
  return fault === 'network'
    ? `${cause}; the host will try again`
    : `${cause}; giving up after attempt ${MAX_STRIKES + 1}: the host reconnected after each rollback; the image is not denied for future rollouts`
}

/** A program that keeps failing may look well at the moment of its deadline, so this also says what came before. */
function describeIllness({ health }: ReplacementState, { intent, healthySince, crashes, relapse }: Verifying): string {
  const present =
    healthySince === null ? health.reason : `its checks have not passed for ${intent.minHealthy / 1000} s in a row`
  const earlier = crashes?.reason ?? relapse
  if (earlier === undefined) return present
  // After an exit, the health's reason goes on to announce a restart, which the rollback cancels.
  return present.startsWith(earlier) ? earlier : `${present}; before that: ${earlier}`
}

/**
 * Detects a crash loop, so that the update can fail early instead of leaving the host down until the deadline. The
 * program may be waiting for a dependency, so it gets a grace period unless its command cannot be run at all.
 */
export function noteExit(m: ReplacementState, stage: Verifying, exit: Exit): undefined {
  // A revert or reinstall cannot be rolled back, and `not-started` is the host's fault. While a host boots, outages are
  // not counted, so the crashes that they cause would be blamed on the image.
  if (stage.intent.kind !== 'replace' || exit.cause === 'not-started' || m.strategy.reboots) return
  const elapsed = m.now - stage.flippedAt
  stage.crashes = {
    count: exit.ranFor < SETTLED_MS ? (stage.crashes?.count ?? 0) + 1 : 0,
    reason: exit.reason,
    excusedFor: awaitsOtherHosts(m, stage.intent) ? elapsed : (stage.crashes?.excusedFor ?? 0),
  }
  const failure = describeCrashLoop(exit, stage.crashes, elapsed, stage.intent)
  if (failure === undefined || diagnose(m, stage).fault !== 'image') return
  stage.crashes.failure = failure
  checkContact(m, stage)
}

function describeCrashLoop(exit: Exit, crashes: Crashes, elapsed: number, intent: ReplaceIntent): string | undefined {
  const { count, excusedFor } = crashes
  if (exit.isFinal) return exit.reason
  if (exit.cause === 'bad-command' && count >= EXITS.badCommand) return `the command cannot be run: ${exit.reason}`
  const patience = Math.max(PATIENCE.minMs, intent.deadline * PATIENCE.share)
  if (count < EXITS.other || elapsed - excusedFor < patience) return undefined
  return `${count} exits in ${Math.round(elapsed / 1000)} s: ${exit.reason}`
}

/**
 * Whether some hosts of an `at-once` rollout have yet to start. Until they do, a program that needs a quorum may keep
 * exiting.
 */
function awaitsOtherHosts({ ledger: { app, plan } }: ReplacementState, intent: ReplaceIntent): boolean {
  if (app?.plan !== intent.plan || plan?.body.strategy !== 'at-once') return false
  const holders = new Set(app.permits.map(({ node }) => node))
  const isSettled = (index: number): boolean => [app.ok, app.failed, app.writtenOff].some(bits => hasBit(bits, index))
  return plan.body.roster.some((node, index) => !holders.has(node) && !isSettled(index))
}

/** Whether the layer runs the image of a rollout that is still in progress. */
export const runsNewImage = ({ ledger, current }: ReplacementState): boolean =>
  ledger.isRollingForward() && current === ledger.plan?.body.image

/** Reports an idle layer to the ledger as failed if it became unhealthy after its update in the current rollout. */
export function reportRelapse(m: ReplacementState): void {
  const { value, app, plan, rosterId } = m.ledger
  if (app === null || plan === undefined || m.health.state !== 'failing' || !runsNewImage(m)) return
  const index = plan.body.roster.indexOf(rosterId)
  if (index < 0 || !hasBit(app.ok, index) || hasBit(app.failed, index)) return
  const isTakenDown = app.permits.some(({ node, kind }) => node === m.node && kind !== 'replace')
  // After an outage, the program gets one more deadline to recover.
  const wasCutOff = m.cutOffAt !== null && m.now - m.cutOffAt < plan.body.deadline
  const isLocal = isLocalLedger(value)
  const fault = whoseFault({ symptom: isTakenDown ? 'taken-down' : 'unhealthy', wasCutOff, strikes: 0, isLocal })
  const report = { type: UNHEALTHY, generation: app.generation, reason: m.health.reason } as const
  if (fault === 'image') m.effects.push(report)
  // A device on a local ledger may stay offline for months, so it rolls back now without blaming the image.
  else if (fault === 'network' && isLocal) m.effects.push({ ...report, inconclusive: true })
}
