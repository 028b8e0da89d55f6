import type { Millis } from '../../protocol/index.ts'
import { isFenced } from '../ledger/index.ts'
import type { LedgerValue } from '../ledger/state/value.ts'
import { drain, reread, resumeFlip, returnToService } from './drain-and-flip.ts'
import { proposeRelease, released } from './release-permit.ts'
import { backoff, heldPermit, type ReplacementState, recordRead, setStatus } from './state.ts'
import { awaitsVoters, isSuperseded, SUPERSEDED } from './stranded.ts'
import { reportOn } from './system.ts'
import type { Intent, ReleaseIntent, ReplaceIntent } from './types.ts'
import { recover, revert, succeed, verify } from './verify-health.ts'

// Resumes a layer's update after a daemon restart, from the record of it that was saved to disk (the intent).

/** Handles the quorum read that tells whether this node still holds the permit. `value` is null without a quorum. */
export function onResumeRead(m: ReplacementState, now: Millis, intent: Intent, value: LedgerValue | null): void {
  if (value === null) {
    // If the host has already switched images, verify or revert without waiting for a quorum: the new image may be the
    // reason why the voters are unreachable.
    if (intent.act === 'replace' && hasBegun(m, intent)) return carryOn(m, now, intent)
    if (isSuperseded(m, intent)) return stopAwaitingVoters(m)
    m.stage = { at: 'resuming', intent, again: backoff(m, now) }
    return
  }
  recordRead(m, value)
  m.failures = 0
  resume(m, now, intent, value)
}

function resume(m: ReplacementState, now: Millis, intent: Intent, value: LedgerValue): void {
  // Carry on even if this host has lost its permit: a trial boot must end by keeping the new system or rebooting into
  // the old one.
  if (intent.act === 'replace' && m.system?.hasTrial === true && hasBegun(m, intent)) return carryOn(m, now, intent)
  if (heldPermit(m, value, intent) === undefined) {
    // The ledger no longer has the permit. Either this node was written off (barred from holding permits), or a ledger
    // recovery swapped the permit for a `recover` permit, which the node releases once back in service.
    if (intent.act === 'release') return released(m, now, intent)
    // If an operator wrote this host off while a new host was being launched to replace it, still let the new host take
    // over, provided that it is healthy by the deadline.
    if (m.surges && intent.failure === null && isFenced(value, m.node)) return verify(m, now, intent)
    const reason = "the ledger no longer holds this node's permit"
    if (m.current === intent.from) return returnToService(m, intent, reason)
    m.stage = { at: 'recovering', intent, since: now, outcome: 'rolledback', reason }
    setStatus(m, 'verifying', reason)
    return recover(m, now)
  }
  if (intent.act === 'release') return releaseAgain(m, intent)
  // Launching and terminating a host are both idempotent, so either can be repeated.
  if (m.surges) return intent.failure === null ? reread(m, now, intent) : revert(m, intent, intent.failure)
  if (hasBegun(m, intent)) return carryOn(m, now, intent)
  drain(m, now, intent)
}

/** Goes on to release the permit without the quorum read that the layer is waiting for (see stranded.ts). */
export function stopAwaitingVoters(m: ReplacementState): void {
  const { stage } = m
  if (!awaitsVoters(m) || (stage.at !== 'resuming' && stage.at !== 'rereading')) return
  if (stage.intent.act === 'release') releaseAgain(m, stage.intent)
  else if (stage.at === 'rereading' || !hasBegun(m, stage.intent)) returnToService(m, stage.intent, SUPERSEDED)
}

function releaseAgain(m: ReplacementState, intent: ReleaseIntent): void {
  m.stage = { at: 'releasing', intent, again: null }
  proposeRelease(m, intent)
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

/**
 * Whether the layer has already switched images or begun to revert. Never true if the update launches a new host (a
 * surge), since this host then keeps serving.
 */
export const hasBegun = (m: ReplacementState, intent: Intent): boolean =>
  intent.act === 'replace' &&
  !m.surges &&
  (intent.failure !== null || reportOn(m, intent) !== undefined || isDone(m, intent))

/**
 * Whether the layer has switched to the new image. A reinstall does not change the digest, so it counts as done only
 * once the slot is no longer marked for reinstallation.
 */
const isDone = ({ current, mark }: ReplacementState, { from, to }: ReplaceIntent): boolean =>
  current === to && !(from === to && mark !== null)
