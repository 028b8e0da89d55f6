import type { Millis } from '../../protocol/index.ts'
import type { Permit } from '../ledger/state/value.ts'
import { reconcile } from './acquire-permit.ts'
import { canFallBack, strikesAfter } from './cut-off.ts'
import { becomeIdle, noteSetback, type ReplacementState, save, setStatus } from './state.ts'
import { attemptsAfter } from './system.ts'
import type { Outcome, ReleaseIntent, ReplaceIntent } from './types.ts'

// Releases a permit in three steps: record the pending release on disk, propose it to the ledger, and delete the
// record.

function intentToRelease(held: ReplaceIntent | Permit, outcome: Outcome, reason: string): ReleaseIntent {
  const intent: ReleaseIntent = { act: 'release', token: held.token, outcome, reason }
  if (outcome !== 'rolledback' || !('act' in held)) return intent
  const { plan, to, converges, inconclusiveAt: at, strikes = 0, unproven, interrupted } = held
  if (at !== undefined) return { ...intent, outcome: 'skipped', inconclusive: { plan, at, strikes } }
  const flags = { ...(unproven && { unproven }), ...(interrupted && { interrupted }) }
  return { ...intent, ...flags, ...(converges && { failedToFollow: { plan, image: to } }) }
}

export function release(m: ReplacementState, held: ReplaceIntent | Permit, result: Outcome, reason: string): void {
  const plain = intentToRelease(held, result, reason)
  const fallsBack = plain.inconclusive !== undefined && 'act' in held && canFallBack(m, held)
  const attempts = 'act' in held ? attemptsAfter(m, held, result, reason) : undefined
  const intent: ReleaseIntent = { ...plain, ...(fallsBack && { fallsBack }), ...(attempts && { attempts }) }
  m.attempts = attempts ?? m.attempts
  const { token, outcome } = intent
  m.givenBack = token
  m.stage = { at: 'releasing', intent, again: null }
  save(m, intent)
  const out = m.surges && hasTakenOver(outcome) ? 'draining' : 'verifying'
  setStatus(m, outcome === 'rolledback' ? 'failed' : out, outcome === 'ok' ? `releasing permit ${token}` : reason)
}

/**
 * Releases the permit of a host that is leaving the fleet, to free disruption budget. If the host returns, it updates
 * from whichever image it had reached. An update that launches a replacement host (a surge) is not interrupted, since
 * the new host may already be starting.
 */
export function leave(m: ReplacementState): void {
  m.isLeaving = true
  if (!('intent' in m.stage) || m.stage.intent.act !== 'replace' || m.surges) return
  // Wait if an earlier intent is still being saved to disk. The permit release must be saved too, and the end of the
  // earlier write would be mistaken for the end of that one.
  if (m.saving?.again === null) return
  const { intent } = m.stage
  release(
    m,
    intent,
    intent.failure === null ? 'skipped' : 'rolledback',
    intent.failure ?? 'the host is leaving the fleet',
  )
}

/**
 * Whether the new host launched to replace this one has taken over, in which case this host never returns to service.
 */
const hasTakenOver = (outcome: Outcome): boolean => outcome === 'ok' || outcome === 'passed'

export function proposeRelease(m: ReplacementState, intent: ReleaseIntent): void {
  const { token, outcome, reason, inconclusive, unproven, interrupted } = intent
  const flag = inconclusive !== undefined || unproven || interrupted ? ({ inconclusive: true } as const) : {}
  // A node has no result to report if it was interrupted, or has only reached a required intermediate image.
  m.effects.push({
    type: 'release',
    token,
    outcome: outcome === 'passed' || interrupted ? 'skipped' : outcome,
    reason,
    ...flag,
  })
}

/** Called once the ledger no longer holds the permit. */
export function released(m: ReplacementState, now: Millis, intent: ReleaseIntent): void {
  // If a new host has replaced this one, keep the update's on-disk record (the intent). A restarted daemon then still
  // goes on to terminate this host.
  if (m.surges && hasTakenOver(intent.outcome)) return retire(m, intent)
  m.strikes = strikesAfter(intent, now)
  if (intent.failedToFollow !== undefined)
    noteSetback(m, now, { ...intent.failedToFollow, step: 'converge', reason: intent.reason })
  clearIntent(m, now)
}

/**
 * Forgets a permit whose release the voters have not confirmed (see stranded.ts). It is never used again, because
 * a host with a local ledger uses only newly granted permits (`mayBeAbandoned`).
 */
export function abandon(m: ReplacementState, now: Millis): void {
  m.givenBack = null
  clearIntent(m, now)
}

export function retire(m: ReplacementState, intent: ReleaseIntent): void {
  m.stage = { at: 'retiring', intent, again: null }
  m.effects.push({ type: 'retire' })
  setStatus(m, 'draining', 'the new host has taken over; leaving the fleet and terminating this host')
}

export function clearIntent(m: ReplacementState, now: Millis): void {
  m.effects.push({ type: 'persist-intent', intent: null })
  becomeIdle(m)
  reconcile(m, now)
}
