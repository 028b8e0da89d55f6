import { INSTALLED_SYSTEM, type Millis, millis } from '../../protocol/index.ts'
import { isFenced } from '../ledger/index.ts'
import { isLocalToken } from '../ledger/local/ledger.ts'
import { activePhase, isForward } from '../ledger/rules/stages.ts'
import { canFallBack, isLastAttempt, missedDeadline, PROMPT_RETURN_MS } from './cut-off.ts'
import { release } from './release-permit.ts'
import { POLL_MS, type ReplacementState, type Stage, save, setStatus } from './state.ts'
import { isSuperseded } from './stranded.ts'
import type { ReplaceIntent } from './types.ts'

// After the flip, waits until the layer has stayed healthy and peers have confirmed its health. Otherwise reverts to
// the previous image.

export function verify(m: ReplacementState, now: Millis, intent: ReplaceIntent): void {
  m.failures = 0
  const healthy = m.health.state === 'passing'
  m.stage = { at: 'verifying', intent, flippedAt: now, healthySince: healthy ? now : null, confirm: 'not-yet' }
  setStatus(
    m,
    'verifying',
    healthy
      ? staysHealthy(m.dateOf(now), intent)
      : `waiting for the new ${m.surges ? 'host' : 'image'} to be healthy: ${m.health.reason}`,
  )
  checkVerification(m, now)
}

/** Shifts the timers after a clock jump or sleep, so the gap counts toward neither `minHealthy` nor the deadline. */
export function onClockJump(m: ReplacementState, by: number): void {
  const later = (at: Millis): Millis => millis(at + by)
  if (m.cutOffAt !== null) m.cutOffAt = later(m.cutOffAt)
  if (m.stage.at === 'recovering') m.stage = { ...m.stage, since: later(m.stage.since) }
  if (m.stage.at === 'awaiting-health' && m.stage.again !== null) m.stage = { ...m.stage, again: later(m.stage.again) }
  if (m.stage.at !== 'verifying') return
  const { flippedAt, healthySince } = m.stage
  m.stage = {
    ...m.stage,
    flippedAt: later(flippedAt),
    healthySince: healthySince === null ? null : later(healthySince),
  }
}

/** The status text for a layer that became healthy at `now`. */
export const staysHealthy = (now: Millis, { minHealthy }: ReplaceIntent): string =>
  `healthy; must stay healthy until ${new Date(now + minHealthy).toISOString()}`

/** Checks whether the layer has been healthy for long enough or has missed its deadline. */
export function checkVerification(m: ReplacementState, now: Millis): void {
  if (m.stage.at !== 'verifying') return
  const { intent, flippedAt, healthySince, confirm } = m.stage
  if (m.ledger?.plan === intent.plan && activePhase(m.ledger) === 'reversing' && intent.kind === 'replace')
    // A local ledger retries an update that ended without a failure.
    return revert(
      m,
      isLocalToken(intent.token) ? intent : { ...intent, interrupted: true },
      'the rollout is rolling back',
    )
  if (m.ledger?.plan === intent.plan && m.ledger.stopped && intent.from === null)
    return release(m, intent, 'skipped', 'the rollout failed on another host')
  const isReplaced = isLocalToken(intent.token)
    ? m.ledger !== null && m.ledger.plan !== intent.plan
    : isSuperseded(m, intent)
  if (m.stage.awaitsContact === true && isReplaced)
    return release(m, intent, 'skipped', 'a newer rollout started before this update was verified')
  if (now - flippedAt >= intent.deadline) {
    const isWrittenOff = m.surges && m.ledger !== null && isFenced(m.ledger, m.node)
    // If the host is cut off after a system update, suspect the new system. Devices that granted themselves the permit,
    // without voters, are exempt, since they are often offline anyway.
    const mayBeCutOffByIt =
      m.system !== null && !isLocalToken(intent.token) && missedDeadline(m, m.stage, now).wasCutOff
    const mustGoBack = m.system?.hasTrial === true || mayBeCutOffByIt
    if (intent.kind === 'replace' || isWrittenOff || mustGoBack) return onMissedDeadline(m, now, m.stage)
    // A failed revert or reinstall has nothing to roll back to. If it is not part of a rollout, release the permit.
    // This is safe because a failing host counts against the unavailability budget even without a permit.
    if (intent.converges === true && !m.surges && m.health.state === 'failing')
      return release(m, intent, 'rolledback', `not healthy within ${intent.deadline / 1000} s: ${m.health.reason}`)
    // Otherwise keep the permit until the node is healthy or a new plan starts. That plan may be the fix, and needs its
    // own permit.
    if (m.ledger !== null && m.ledger.plan !== intent.plan)
      return release(
        m,
        intent,
        'rolledback',
        `the layer was still unhealthy when another generation started: ${m.health.reason}`,
      )
    if (!m.surges && missedDeadline(m, m.stage, now).wasCutOff) m.stage = { ...m.stage, awaitsContact: true }
  }
  if (healthySince === null || now - healthySince < intent.minHealthy) return
  if (confirm === 'not-yet' || (confirm !== 'asked' && now >= confirm)) {
    m.stage = { ...m.stage, confirm: 'asked' }
    m.effects.push({ type: 'confirm' })
    // Set the status only on the first request. Retries keep the last refusal's reason, to avoid flooding the log.
    if (confirm === 'not-yet') setStatus(m, 'verifying', 'healthy; waiting for peers to confirm it')
  }
}

function onMissedDeadline(m: ReplacementState, now: Millis, stage: Extract<Stage, { at: 'verifying' }>): void {
  const { intent, contact } = stage
  const { reason, wasCutOff } = missedDeadline(m, stage, now)
  if (!wasCutOff) {
    if (contact === 'checked') return revert(m, intent, reason)
    // Check connectivity before blaming the image, since a very recent outage may not have been noticed yet.
    if (contact === undefined) m.effects.push({ type: 'check-contact' })
    m.stage = { ...stage, contact: 'asked' }
    return
  }
  if (isLastAttempt(intent)) return revert(m, { ...intent, unproven: true }, reason)
  // If the layer cannot roll back, keep the permit and keep verifying. Otherwise the node would become idle and report
  // its update as done, although the image was never verified.
  const isCurrent = m.ledger === null || (m.ledger.plan === intent.plan && isForward(activePhase(m.ledger)))
  if (isCurrent && !canGoBack(m, intent) && !canFallBack(m, intent)) return keepVerifying(m, now, intent)
  revert(m, { ...intent, inconclusiveAt: now }, reason)
}

/**
 * Returns when to ask peers again to confirm this node's health. The first retries come quickly, because usually the
 * new health report just has not reached the peers yet.
 */
export const nextConfirmation = (now: Millis, healthySince: Millis | null): Millis =>
  millis(now + Math.min(POLL_MS.confirm, Math.max(POLL_MS.firstConfirm, now - (healthySince ?? 0))))

function keepVerifying(m: ReplacementState, now: Millis, intent: ReplaceIntent): void {
  verify(m, now, intent)
  if (m.stage.at === 'verifying' && !m.surges) m.stage = { ...m.stage, awaitsContact: true }
}

export function onContactChecked(m: ReplacementState, now: Millis, isCutOff: boolean): void {
  if (isCutOff) m.cutOffAt = now
  if (m.stage.at === 'verifying' && m.stage.contact === 'asked') {
    if (now - m.stage.flippedAt < m.stage.intent.deadline) return judgeCrashLoop(m, now, m.stage)
    m.stage = { ...m.stage, contact: 'checked' }
    return checkVerification(m, now)
  }
  if (m.stage.at !== 'recovering' || m.stage.checksContact !== true) return
  const { intent, reason } = m.stage
  const { inconclusiveAt: _, ...failed } = intent
  m.stage = isCutOff
    ? {
        ...m.stage,
        checksContact: false,
        reason: `${reason}; the old system is cut off too, so the host will retry the update`,
      }
    : {
        ...m.stage,
        checksContact: false,
        intent: { ...failed, unproven: true },
        reason: `${reason}; the host reconnected once it was back on the old system, so the new one probably has no network`,
      }
  recover(m, now)
}

/** Reverts a crash-looping update before its deadline, unless the host was offline or the program has recovered. */
function judgeCrashLoop(m: ReplacementState, now: Millis, stage: Extract<Stage, { at: 'verifying' }>): void {
  const { contact: _, ...unchecked } = stage
  m.stage = unchecked
  const failure = stage.crashes?.failure
  if (failure !== undefined && m.health.state === 'failing' && !missedDeadline(m, stage, now).wasCutOff)
    revert(m, stage.intent, failure)
}

/**
 * Commits a trial boot before the permit is released. Otherwise a reset could return the host to the old system while
 * the update is reported as successful.
 */
export function commit(m: ReplacementState, intent: ReplaceIntent): void {
  if (m.system?.hasTrial !== true) return succeed(m, intent)
  m.stage = { at: 'committing', intent, again: null }
  m.effects.push({ type: 'commit' })
}

export function succeed(m: ReplacementState, intent: ReplaceIntent): void {
  if (intent.passing === true)
    release(m, intent, 'passed', 'a required intermediate image is healthy and confirmed; continuing to the next image')
  else release(m, intent, 'ok', 'healthy and confirmed')
}

const isIrreversible = (m: ReplacementState, { oneWay, to }: ReplaceIntent): boolean =>
  oneWay === true && m.current === to

function canGoBack(m: ReplacementState, intent: ReplaceIntent): boolean {
  const { from, to, reconfigures } = intent
  if (m.surges || m.system?.hasTrial === true) return true
  if (from === INSTALLED_SYSTEM)
    return m.current === from || (m.system?.isRestorable === true && !isIrreversible(m, intent))
  return !isIrreversible(m, intent) && from !== null && (from !== to || reconfigures === true)
}

/**
 * Whether the layer is back on its previous image. Always false during a trial boot: in a reinstall, the slot on trial
 * holds the same image as the previous slot.
 */
const isBack = ({ current, isOnTrial }: ReplacementState, { from }: ReplaceIntent): boolean =>
  current === from && !isOnTrial

export function revert(m: ReplacementState, intent: ReplaceIntent, failure: string): void {
  m.failures = 0
  const failed: ReplaceIntent = { ...intent, failure }
  if (!canGoBack(m, failed)) {
    const note = isIrreversible(m, failed) ? '; not rolled back because the image is irreversible' : ''
    return release(m, failed, 'rolledback', `${failure}${note}`)
  }
  m.stage = { at: 'reverting', intent: failed, again: null }
  // Reset the health only if the running image changes. Checks report only changes of state, so after a needless reset
  // the health would stay unknown.
  if (m.surges || !isBack(m, failed)) m.health = { state: 'unknown', reason: 'no check has run since the rollback' }
  save(m, failed)
  setStatus(m, 'reverting', failure)
}

/**
 * Switches back to the previous image, or only undrains if the layer still runs that image. If the update launched a
 * replacement host (surge), undraining terminates that host.
 */
export function goBack(m: ReplacementState, intent: ReplaceIntent): void {
  m.effects.push(
    m.surges || isBack(m, intent) ? { type: 'undrain' } : { type: 'flip', image: intent.from!, actBy: null },
  )
}

/** Releases the permit once the previous image is healthy, or at the deadline. */
export function recover(m: ReplacementState, now: Millis): void {
  if (m.stage.at !== 'recovering' || m.stage.checksContact === true) return
  const { intent, since, outcome, reason } = m.stage
  if (m.health.state !== 'passing' && now - since < intent.deadline) return
  // If the previous operating system is unhealthy too, do not blame the new image. The fault is probably in the disk or
  // app data that both systems use.
  if (m.system !== null && m.health.state === 'failing' && intent.failure !== null)
    return release(m, { ...intent, unproven: true }, outcome, `${reason}; the old system is not healthy either`)
  if (intent.inconclusiveAt !== undefined) return release(m, { ...intent, inconclusiveAt: now }, outcome, reason)
  const staysDown = m.health.state === 'failing' && intent.failure !== null && !m.surges
  release(m, intent, outcome, staysDown ? `${reason}; the previous image is not healthy either` : reason)
}

export function beginRecovery(m: ReplacementState, now: Millis, intent: ReplaceIntent): void {
  const reason = intent.failure ?? 'rolled back'
  const checksContact = m.system !== null && intent.inconclusiveAt !== undefined
  m.stage = { at: 'recovering', intent, since: now, outcome: 'rolledback', reason, checksContact }
  if (checksContact) m.effects.push({ type: 'check-contact', waitMs: PROMPT_RETURN_MS })
  setStatus(
    m,
    'reverting',
    m.surges ? `terminated the new host and kept this one: ${reason}` : `rolled back to the previous image: ${reason}`,
  )
  recover(m, now)
}
