import type { Millis } from '../../protocol/index.ts'
import { orient } from './acquire-permit.ts'
import { rest, type Self, save, say } from './state.ts'
import type { Outcome, ReleaseIntent } from './types.ts'

// The permit on its way back.

export function release(m: Self, { token }: { token: number }, outcome: Outcome, reason: string): void {
  const intent: ReleaseIntent = { act: 'release', token, outcome, reason }
  m.givenBack = token
  m.stage = { at: 'releasing', intent, again: null }
  save(m, intent)
  const out = m.surges && hasTakenOver(outcome) ? 'draining' : 'verifying'
  say(m, outcome === 'rolledback' ? 'failed' : out, outcome === 'ok' ? `giving back permit ${token}` : reason)
}

/** Of a layer that surges: the new host has, and this one does not come back into service. */
const hasTakenOver = (outcome: Outcome): boolean => outcome === 'ok' || outcome === 'passed'

export function proposeRelease(m: Self, { token, outcome, reason }: ReleaseIntent): void {
  // To the ledger, a node that has passed a barrier still has to go.
  m.effects.push({ type: 'release', token, outcome: outcome === 'passed' ? 'skipped' : outcome, reason })
}

/** The register does not hold the permit any more. */
export function released(m: Self, now: Millis, intent: ReleaseIntent): void {
  // Whose new host has taken over has nothing left to do but to go, and remembers that until it is gone.
  if (m.surges && hasTakenOver(intent.outcome)) return retire(m, intent)
  unbind(m, now)
}

export function retire(m: Self, intent: ReleaseIntent): void {
  m.stage = { at: 'retiring', intent, again: null }
  m.effects.push({ type: 'retire' })
  say(m, 'draining', 'another host has taken over: this one leaves the fleet and is ended')
}

export function unbind(m: Self, now: Millis): void {
  m.effects.push({ type: 'persist-intent', intent: null })
  rest(m)
  orient(m, now)
}
