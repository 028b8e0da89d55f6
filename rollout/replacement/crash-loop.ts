import type { Millis } from '../../protocol/index.ts'
import { hasBit } from '../ledger/bits.ts'
import { missedDeadline } from './cut-off.ts'
import type { Crashes, ReplacementState } from './state.ts'
import type { Exit, ReplaceIntent } from './types.ts'

// A new program that keeps exiting fails before its deadline, since its host is down meanwhile. It may only be waiting
// for something that is starting too, so it gets some time, unless its command cannot be run at all. As at the
// deadline, the verdict waits for a check that the host is not cut off (I12).

/** A run that lasts this long ends a series of exits. */
const SETTLED_MS = 10_000
const EXITS = { badCommand: 3, other: 5 }
/** The program has this long, or this share of the deadline if that is longer. */
const PATIENCE = { minMs: 10_000, share: 1 / 12 }

export function onExit(m: ReplacementState, now: Millis, exit: Exit): void {
  const { stage } = m
  // A revert or a reinstall has nothing to go back to, and a failed start says nothing about the image.
  if (stage.at !== 'verifying' || stage.intent.kind !== 'replace' || exit.cause === 'not-started') return
  // A system's early outages do not count, so its contact check could not excuse it.
  if (m.system !== null) return
  const elapsed = now - stage.flippedAt
  const crashes: Crashes = {
    count: exit.ranFor < SETTLED_MS ? (stage.crashes?.count ?? 0) + 1 : 0,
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

/** Hosts are replaced at once for a program that needs a quorum, which may exit until the others have their turn. */
function awaitsOtherHosts({ ledger, plan }: ReplacementState, intent: ReplaceIntent): boolean {
  if (ledger?.plan !== intent.plan || plan?.body.strategy !== 'at-once') return false
  const holders = new Set(ledger.permits.map(({ node }) => node))
  const isSettled = (index: number): boolean =>
    [ledger.ok, ledger.failed, ledger.writtenOff].some(bits => hasBit(bits, index))
  return plan.body.roster.some((node, index) => !holders.has(node) && !isSettled(index))
}
