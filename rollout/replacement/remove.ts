import type { Millis } from '../../protocol/index.ts'
import type { LedgerValue } from '../ledger/state/value.ts'
import { moveOf, reconcile } from './acquire-permit.ts'
import { clearIntent } from './release-permit.ts'
import { backoff, becomeIdle, type ReplacementState, recordRead, setStatus } from './state.ts'

// Stops an app that is no longer wanted on this host. A host that cannot reach the voters keeps the app running.

export function onRemovalRead(m: ReplacementState, now: Millis, asked: Millis, value: LedgerValue | null): void {
  if (m.stage.at !== 'removing' || m.stage.stops || asked < m.stage.since) return
  const move = value && moveOf(m, now, recordRead(m, value))
  if (move?.type !== 'remove') {
    reconcile(m, now)
    // Schedule a retry. The call does nothing if `reconcile` has just found that the app should keep running after all.
    return onRemoveFailed(m, now, 'a majority of the voters has not confirmed that the app should stop')
  }
  m.stage = { ...m.stage, stops: true, again: null }
  setStatus(m, 'draining', `stopping: ${move.reason}`)
  m.effects.push({ type: 'remove', reason: move.reason })
}

export function onRemoveFailed(m: ReplacementState, now: Millis, reason: string): void {
  if (m.stage.at !== 'removing') return
  m.stage = { ...m.stage, again: backoff(m, now) }
  setStatus(m, m.stage.stops ? 'draining' : 'running', `cannot stop the app yet: ${reason}`)
}

export function onRemoved(m: ReplacementState, now: Millis): void {
  m.current = null
  m.health = { state: 'unknown', reason: 'nothing is installed' }
  // The host changed its group during an update. Resuming the update would bring the old group's app back.
  if (m.stage.at === 'resuming') return clearIntent(m, now)
  if (m.stage.at !== 'removing') return
  becomeIdle(m)
  setStatus(m, 'empty', 'the app is stopped')
  reconcile(m, now)
}
