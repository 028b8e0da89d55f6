import { type Millis, millis } from '../../protocol/index.ts'
import { reread } from './drain-and-flip.ts'
import { release } from './release-permit.ts'
import { backoff, POLL_MS, type ReplacementState, type Stage, setStatus } from './state.ts'
import type { FlipFailure, ReplaceIntent } from './types.ts'
import { revert } from './verify-health.ts'

/** The layer rolls back after this many failed attempts to switch to the new image. */
const FLIP_ATTEMPTS = 5

interface Failure {
  readonly why: FlipFailure
  readonly reason: string
}

/** Handles a failed flip by scheduling a retry or giving up. */
export function onFlipFailed(m: ReplacementState, now: Millis, { why, reason }: Failure): void {
  if (m.stage.at === 'flipping') return onForwardFailed(m, now, m.stage, { why, reason })
  if (m.stage.at === 'reverting') {
    if (why === 'refused' && m.system !== null) return stayAsItIs(m, m.stage.intent, reason)
    m.stage = { ...m.stage, again: backoff(m, now) }
    setStatus(m, 'reverting', reason)
  } else if (m.stage.at === 'installing') {
    m.stage = { at: 'installing', image: m.stage.image, again: backoff(m, now) }
    setStatus(m, 'starting', reason)
  }
}

export function onUndrainFailed(m: ReplacementState, now: Millis, reason: string, isFinal: boolean): void {
  if (m.stage.at !== 'undraining' && m.stage.at !== 'reverting') return
  if (isFinal && m.system !== null) return stayAsItIs(m, m.stage.intent, reason)
  m.stage = { ...m.stage, again: backoff(m, now) }
  setStatus(
    m,
    m.stage.at === 'reverting' || m.surges ? 'reverting' : 'draining',
    m.surges ? `cannot terminate the new host yet: ${reason}` : `cannot return to service: ${reason}`,
  )
}

/**
 * Releases the permit when an operating system update cannot be rolled back. Keeping the permit would block a later
 * rollout that repairs the host.
 */
function stayAsItIs(m: ReplacementState, intent: ReplaceIntent, why: string): void {
  const { inconclusiveAt, ...rest } = intent
  const isUnproven = intent.failure === null || inconclusiveAt !== undefined
  const reason = [intent.failure, `the host cannot roll back to the previous system: ${why}`].filter(Boolean).join('; ')
  release(m, isUnproven ? { ...rest, unproven: true } : rest, 'rolledback', reason)
}

function onForwardFailed(
  m: ReplacementState,
  now: Millis,
  stage: Extract<Stage, { at: 'flipping' }>,
  { why, reason }: Failure,
): void {
  const { intent, resumedAt } = stage
  // For any cause other than `failed`, the image switch never started, so the old image still runs with its previous
  // health.
  if (why !== 'failed') m.health = stage.before
  if (why === 'late') return reread(m, now, intent)
  if (why === 'failed') m.flipFailures += 1
  const isOverdue = resumedAt !== undefined && now - resumedAt >= intent.deadline
  if (why === 'refused' || m.flipFailures >= FLIP_ATTEMPTS || isOverdue) {
    // Do not blame the image if the trial boot could not be set up, or if the switch command has not succeeded by the
    // deadline, since the command may be waiting for the network.
    const isUnproven = m.system?.hasTrial === true || isOverdue
    return revert(m, isUnproven ? { ...intent, unproven: true } : intent, reason)
  }
  // A switch command that failed halfway may have broken the network, so retry it without waiting for a quorum.
  const begun = why === 'failed' && m.system?.hasTrial === false ? { resumedAt: resumedAt ?? now } : {}
  m.stage = { ...stage, ...begun, again: why === 'busy' ? millis(now + POLL_MS.busy) : backoff(m, now) }
  setStatus(m, 'starting', reason)
}
