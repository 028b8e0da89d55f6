import { type Millis, millis, windowsAt } from '../../protocol/index.ts'
import { activePhase, hasFailed } from '../ledger/rules/stages.ts'
import type { AppState, LedgerValue } from '../ledger/state/value.ts'
import { moveOf } from './acquire-permit.ts'
import { hasConsent, runsNothing } from './gates.ts'
import { backoff, heldPermit, type ReplacementState, recordRead, setStatus } from './state.ts'
import { isSuperseded, SUPERSEDED } from './stranded.ts'
import type { ReplaceIntent } from './types.ts'

// Takes a layer down under its permit: drain, confirm the permit with a quorum read, flip.

/** How long a quorum read of the permit is valid. If the flip has not started by then, the permit is read again. */
export const PERMIT_READ_VALID_MS = millis(5_000)

export function drain(m: ReplacementState, now: Millis, intent: ReplaceIntent): void {
  // Recheck that the update is still wanted: a restart, a busy hook or a failed write may have caused a long delay.
  const over = m.ledger === null ? undefined : reasonToCancel(m, now, intent, m.ledger)
  if (over !== undefined) return returnToService(m, intent, over)
  m.stage = { at: 'draining', intent, again: null }
  m.effects.push({ type: 'drain', image: intent.to })
  setStatus(m, 'draining', `draining under permit ${intent.token}`)
}

export function reread(m: ReplacementState, now: Millis, intent: ReplaceIntent): void {
  m.stage = { at: 'rereading', intent, since: now, again: null }
  m.effects.push({ type: 'reread', asked: now })
}

export function onReread(m: ReplacementState, now: Millis, asked: Millis, value: LedgerValue | null): void {
  if (m.stage.at !== 'rereading') return
  const { intent, since } = m.stage
  // Ignore a ledger read that was sent before the drain finished. This daemon may have been suspended since then and
  // lost its permit.
  if (asked < since) return
  if (value === null) {
    if (isSuperseded(m, intent)) return returnToService(m, intent, SUPERSEDED)
    m.stage = { ...m.stage, again: backoff(m, now) }
    // A host that is replaced by launching a new host (`surges`) has not been drained yet, and is still serving.
    if (m.surges)
      setStatus(m, 'verifying', 'no ledger quorum; waiting to confirm the permit before launching the new host')
    else
      setStatus(m, 'draining', 'drained, but no ledger quorum; waiting to confirm the permit before switching images')
    return
  }
  const state = recordRead(m, value)
  // The permit is gone. Either the node was declared permanently lost, or a ledger recovery swapped the permit for a
  // placeholder of kind `recover`, which the node releases once back in service.
  if (heldPermit(m, value, intent) === undefined)
    return returnToService(m, intent, "the ledger no longer holds this node's permit")
  const over = reasonToCancel(m, now, intent, state)
  if (over !== undefined) return returnToService(m, intent, over)
  // Cancel the update if this node learned of a newer plan while the ledger read was in flight.
  if (intent.kind === 'replace' && intent.converges !== true && m.ledger!.generation > state.generation)
    return returnToService(m, intent, 'a newer plan has superseded the plan for this update')
  if (now - asked > PERMIT_READ_VALID_MS) return reread(m, now, intent)
  flip(m, intent, millis(asked + PERMIT_READ_VALID_MS))
}

/**
 * Undrains before releasing the permit, because undraining may restart the service, and that downtime must count
 * against the budget.
 */
export function returnToService(m: ReplacementState, intent: ReplaceIntent, reason: string): void {
  m.failures = 0
  m.stage = { at: 'undraining', intent, reason, again: null }
  m.effects.push({ type: 'undrain' })
  setStatus(m, m.surges ? 'reverting' : 'draining', `${m.surges ? 'staying in' : 'returning to'} service: ${reason}`)
}

/**
 * Returns why the replacement must be cancelled, or undefined. The rollout or maintenance window may have ended, or the
 * plan expired, since the permit was granted.
 */
function reasonToCancel(m: ReplacementState, now: Millis, intent: ReplaceIntent, value: AppState): string | undefined {
  if (intent.converges === true) return reasonNotToConverge(m, now, intent, value)
  if (value.plan !== intent.plan)
    return `another rollout${value.plan === null ? '' : ` (generation ${value.generation})`} started before this node was updated`
  if (value.phase === 'aborted') return 'the rollout was aborted before this node was updated'
  if (intent.kind !== 'replace') return undefined
  if (activePhase(value) === 'reversing') return 'the rollout is rolling back'
  const plan = m.plans(intent.plan)?.body
  if (plan === undefined) return "this host no longer has the rollout's plan"
  if (hasFailed(value, plan)) return 'the rollout has reached its failure limit'
  const date = m.dateOf(now)
  if (!runsNothing(m) && !hasConsent(m.consent, intent.plan, date))
    return 'operator consent expired before this node was updated'
  if (date > plan.notAfter) return `plan ${plan.generation} expired before this node was updated`
  return windowsAt(plan.windows, date).open ? undefined : 'the maintenance window closed before this node was updated'
}

/** Returns a reason to cancel an update made outside a rollout, if the ledger no longer calls for that update. */
function reasonNotToConverge(
  m: ReplacementState,
  now: Millis,
  intent: ReplaceIntent,
  value: AppState,
): string | undefined {
  const move = moveOf(m, now, value)
  if (move.type === 'nothing') return move.reason
  if (
    move.type !== 'replace' ||
    !move.wanted.converges ||
    move.wanted.image !== intent.to ||
    move.wanted.kind !== intent.kind
  )
    return `rollout generation ${value.generation} has changed what this node should run`
  return move.wanted.open ? undefined : move.wanted.waitingFor
}

/**
 * Finishes a system switch after the reboot. Does not wait for a quorum, as the new system may have broken the network.
 */
export function resumeFlip(m: ReplacementState, intent: ReplaceIntent, resumedAt: Millis): void {
  m.stage = { at: 'flipping', intent, before: m.health, again: null, resumedAt }
  m.effects.push({ type: 'flip', image: intent.to, actBy: null })
  setStatus(m, 'starting', `completing the switch to the new operating system image (permit ${intent.token})`)
}

function flip(m: ReplacementState, intent: ReplaceIntent, actBy: Millis): void {
  m.stage = { at: 'flipping', intent, before: m.health, again: null }
  m.health = { state: 'unknown', reason: 'no check has run since the switch to the new image' }
  m.effects.push({ type: 'flip', image: intent.to, actBy })
  const what = m.surges ? 'launching a replacement host with the new image' : 'starting the new image'
  setStatus(m, 'starting', `${what} under permit ${intent.token}`)
}
