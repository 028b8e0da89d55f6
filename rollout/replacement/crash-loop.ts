import type { Millis } from '../../protocol/index.ts'
import { hasBit } from '../ledger/state/bits.ts'
import { missedDeadline } from './cut-off.ts'
import type { Crashes, ReplacementState } from './state.ts'
import type { Exit, ReplaceIntent } from './types.ts'

// Detects a crash loop and fails the update early, instead of leaving the host down until the deadline. The program may
// be waiting for a dependency, so it gets a grace period unless its command cannot be run at all. As with a missed
// deadline, the image is blamed only after checking that the host has not lost its network (invariant I12).

/** If the program runs for this long before it exits, the count of consecutive exits is reset. */
const SETTLED_MS = 10_000
const EXITS = { badCommand: 3, other: 5 }
/**
 * The grace period before a crash loop fails the update: the longer of `minMs` and `share` times the update's deadline.
 */
const PATIENCE = { minMs: 10_000, share: 1 / 12 }

export function onExit(m: ReplacementState, now: Millis, exit: Exit): void {
  const { stage } = m
  // Count only exits that follow an update, since a revert or reinstall cannot be rolled back. Ignore `not-started`,
  // which is the host's fault.
  if (stage.at !== 'verifying' || stage.intent.kind !== 'replace' || exit.cause === 'not-started') return
  // Skip system layers. Network outages are not counted while a system boots, so crashes caused by such an outage would
  // wrongly be blamed on the image.
  if (m.system !== null) return
  const elapsed = now - stage.flippedAt
  const crashes: Crashes = {
    count: exit.ranFor < SETTLED_MS ? (stage.crashes?.count ?? 0) + 1 : 0,
    reason: exit.reason,
    excusedFor: awaitsOtherHosts(m, stage.intent) ? elapsed : (stage.crashes?.excusedFor ?? 0),
  }
  const failure = failureOf(exit, crashes, elapsed, stage.intent)
  m.stage = { ...stage, crashes }
  if (failure === undefined || missedDeadline(m, stage, now).wasCutOff) return
  m.stage = { ...stage, crashes: { ...crashes, failure }, contact: stage.contact ?? 'asked' }
  if (stage.contact === undefined) m.effects.push({ type: 'check-contact' })
}

function failureOf(exit: Exit, crashes: Crashes, elapsed: number, { deadline }: ReplaceIntent): string | undefined {
  const { count, excusedFor } = crashes
  if (exit.cause === 'bad-command' && count >= EXITS.badCommand) return `the command cannot be run: ${exit.reason}`
  const patience = Math.max(PATIENCE.minMs, deadline * PATIENCE.share)
  if (count < EXITS.other || elapsed - excusedFor < patience) return undefined
  return `${count} exits in ${Math.round(elapsed / 1000)} s: ${exit.reason}`
}

/**
 * Whether some hosts of an `at-once` rollout have yet to start. Until they do, a program that needs a quorum may keep
 * exiting.
 */
function awaitsOtherHosts({ ledger, plan }: ReplacementState, intent: ReplaceIntent): boolean {
  if (ledger?.plan !== intent.plan || plan?.body.strategy !== 'at-once') return false
  const holders = new Set(ledger.permits.map(({ node }) => node))
  const isSettled = (index: number): boolean =>
    [ledger.ok, ledger.failed, ledger.writtenOff].some(bits => hasBit(bits, index))
  return plan.body.roster.some((node, index) => !holders.has(node) && !isSettled(index))
}
