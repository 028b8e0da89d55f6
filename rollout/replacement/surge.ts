import type { Millis } from '../../protocol/index.ts'
import { isFenced } from '../ledger/index.ts'
import type { LedgerValue } from '../ledger/state/value.ts'
import { PERMIT_READ_VALID_MS, returnToService } from './drain-and-flip.ts'
import { backoff, heldPermit, POLL_MS, type ReplacementState, recordRead, setStatus } from './state.ts'
import type { ReplaceIntent } from './types.ts'
import { succeed, verify } from './verify-health.ts'

// Hands over from an old host to its replacement under the surge strategy. The old host keeps serving until the new
// host is healthy and confirmed by peers.

/** Confirms the permit by quorum right before the drain, as for every step that takes a host out of service. */
export function handOver(m: ReplacementState, now: Millis, intent: ReplaceIntent): void {
  m.stage = { at: 'handing-over', intent, since: now, drains: false, again: null }
  m.effects.push({ type: 'reread', asked: now })
  setStatus(m, 'verifying', 'peers have confirmed that the new host is healthy; handing over to it')
}

export function readBeforeDrain(m: ReplacementState, now: Millis, asked: Millis, value: LedgerValue | null): void {
  if (m.stage.at !== 'handing-over' || m.stage.drains || asked < m.stage.since) return
  const { intent } = m.stage
  if (value === null) {
    m.stage = { ...m.stage, again: backoff(m, now) }
    setStatus(
      m,
      'verifying',
      'the new host is healthy, but there is no ledger quorum; this host keeps serving until its permit is confirmed',
    )
    return
  }
  recordRead(m, value)
  // A host that an operator has written off cannot stay in the group, so it lets the new host take over even if its
  // permit is gone.
  if (heldPermit(m, value, intent) === undefined && !isFenced(value, m.node))
    return returnToService(m, intent, "the ledger no longer holds this node's permit")
  // Recheck the new host's health: waiting for the quorum, or for replicas to move, may have taken a long time.
  if (m.health.state !== 'passing') return verify(m, now, intent)
  if (now - asked > PERMIT_READ_VALID_MS) return handOver(m, now, intent)
  drainLast(m, intent)
}

export function drainLast(m: ReplacementState, intent: ReplaceIntent): void {
  if (m.stage.at !== 'handing-over') return
  m.stage = { ...m.stage, drains: true, again: null }
  m.effects.push({ type: 'drain', image: intent.to })
  setStatus(m, 'draining', `draining under permit ${intent.token}: this host's replacement has taken over`)
}

/**
 * Handles the result of draining this host after its replacement host has started. Retries a failed drain forever:
 * running both hosts is harmless, and launching another replacement would not help.
 */
export function drained(m: ReplacementState, now: Millis, answer: 'ok' | 'busy' | 'failed', reason: string): void {
  if (m.stage.at !== 'handing-over') return
  const { intent } = m.stage
  // Recheck the new host's health, because the drain may have taken a long time.
  if (m.health.state !== 'passing') return verify(m, now, intent)
  if (answer === 'ok') return succeed(m, intent)
  m.stage = { ...m.stage, again: answer === 'busy' ? ((now + POLL_MS.busy) as Millis) : backoff(m, now) }
  setStatus(
    m,
    'draining',
    `this host is still running alongside its replacement, because the drain hook ${answer === 'busy' ? 'is busy' : 'failed'}: ${reason}`,
  )
}
