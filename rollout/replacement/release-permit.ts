import type { Millis } from '../../protocol/index.ts'
import { reconcile } from './acquire-permit.ts'
import { becomeIdle, type ReplacementState, save, setStatus } from './state.ts'
import type { Outcome, ReleaseIntent } from './types.ts'

// Releases the permit: persist the release intent, propose it, then clear the intent.

export function release(m: ReplacementState, { token }: { token: number }, outcome: Outcome, reason: string): void {
  const intent: ReleaseIntent = { act: 'release', token, outcome, reason }
  m.givenBack = token
  m.stage = { at: 'releasing', intent, again: null }
  save(m, intent)
  const out = m.surges && hasTakenOver(outcome) ? 'draining' : 'verifying'
  setStatus(m, outcome === 'rolledback' ? 'failed' : out, outcome === 'ok' ? `releasing permit ${token}` : reason)
}

/** For a surging layer: whether the new host has taken over, so that this one never returns to service. */
const hasTakenOver = (outcome: Outcome): boolean => outcome === 'ok' || outcome === 'passed'

export function proposeRelease(m: ReplacementState, { token, outcome, reason }: ReleaseIntent): void {
  // A node that only reached a barrier still needs its update, so the ledger records `skipped`.
  m.effects.push({ type: 'release', token, outcome: outcome === 'passed' ? 'skipped' : outcome, reason })
}

/** Called once the ledger no longer holds the permit. */
export function released(m: ReplacementState, now: Millis, intent: ReleaseIntent): void {
  // A replaced host keeps its intent until it is terminated, so that it still retires after a restart.
  if (m.surges && hasTakenOver(intent.outcome)) return retire(m, intent)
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
