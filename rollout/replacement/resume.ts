import type { Millis } from '../../protocol/index.ts'
import { isFenced } from '../ledger/index.ts'
import type { LedgerValue } from '../ledger/value.ts'
import { drain, reread, resumeFlip, returnToService } from './drain-and-flip.ts'
import { proposeRelease, released } from './release-permit.ts'
import { backoff, heldPermit, type ReplacementState, recordRead, setStatus } from './state.ts'
import { reportOn } from './system.ts'
import type { Intent, ReplaceIntent } from './types.ts'
import { recover, revert, succeed, verify } from './verify-health.ts'

// Resumes a replacement from the persisted intent after a restart.

/** Handles the quorum read that tells whether this node still holds the permit. `value` is null without a quorum. */
export function onResumeRead(m: ReplacementState, now: Millis, intent: Intent, value: LedgerValue | null): void {
  if (value === null) {
    // If the flip has already happened, verify or revert without waiting for a quorum: the new image may be the reason
    // why the voters are unreachable.
    if (intent.act === 'replace' && hasBegun(m, intent)) return carryOn(m, now, intent)
    m.stage = { at: 'resuming', intent, again: backoff(m, now) }
    return
  }
  recordRead(m, value)
  m.failures = 0
  resume(m, now, intent, value)
}

function resume(m: ReplacementState, now: Millis, intent: Intent, value: LedgerValue): void {
  // A trial must end in a commit or a reboot, even if this host has lost its permit.
  if (intent.act === 'replace' && m.system?.hasTrial === true && hasBegun(m, intent)) return carryOn(m, now, intent)
  if (heldPermit(m, value, intent) === undefined) {
    // The permit is gone: the node was written off, or a ledger recovery replaced the permit with a `recover` permit,
    // which the node releases once back in service.
    if (intent.act === 'release') return released(m, now, intent)
    // If this host was written off during a surge, let the new host take over once it is healthy, within the deadline.
    if (m.surges && intent.failure === null && isFenced(value, m.node)) return verify(m, now, intent)
    const reason = "the ledger no longer holds this node's permit"
    if (m.current === intent.from) return returnToService(m, intent, reason)
    m.stage = { at: 'recovering', intent, since: now, outcome: 'rolledback', reason }
    setStatus(m, 'verifying', reason)
    return recover(m, now)
  }
  if (intent.act === 'release') {
    m.stage = { at: 'releasing', intent, again: null }
    return proposeRelease(m, intent)
  }
  // Launching and terminating a host are both idempotent, so either can be repeated.
  if (m.surges) return intent.failure === null ? reread(m, now, intent) : revert(m, intent, intent.failure)
  if (hasBegun(m, intent)) return carryOn(m, now, intent)
  drain(m, now, intent)
}

function carryOn(m: ReplacementState, now: Millis, intent: ReplaceIntent): void {
  // Repeat the revert even if the previous image is current again, since the node may still be out of service.
  if (intent.failure !== null) return revert(m, intent, intent.failure)
  const report = reportOn(m, intent)
  if (report?.state === 'failed')
    return revert(m, report.isUnproven ? { ...intent, unproven: true } : intent, report.reason)
  if (report?.state === 'switching') return resumeFlip(m, intent, now)
  if (report?.state === 'committed') return succeed(m, intent)
  verify(m, now, intent)
}

/** Whether the layer has already flipped or begun to revert. Never true for a surging layer, which keeps serving. */
export const hasBegun = (m: ReplacementState, intent: Intent): boolean =>
  intent.act === 'replace' &&
  !m.surges &&
  (intent.failure !== null || reportOn(m, intent) !== undefined || isDone(m, intent))

/** Whether the flip has happened. A reinstall keeps the digest, so it counts as done only once the taint is cleared. */
const isDone = ({ current, mark }: ReplacementState, { from, to }: ReplaceIntent): boolean =>
  current === to && !(from === to && mark !== null)
