import { type Millis, millis } from '../../protocol/index.ts'
import { activePhase } from '../ledger/stages.ts'
import { release } from './release.ts'
import { type Self, save, say } from './state.ts'
import type { ReplaceIntent } from './types.ts'

// Under a permit, on the way up: healthy for long enough and confirmed, or back to the image before.

export function verify(m: Self, now: Millis, intent: ReplaceIntent): void {
  m.failures = 0
  const healthy = m.health.state === 'passing'
  m.stage = { at: 'verifying', intent, flippedAt: now, healthySince: healthy ? now : null, confirm: 'not-yet' }
  say(
    m,
    'verifying',
    healthy
      ? staysHealthy(now, intent)
      : `waiting for the new ${m.surges ? 'host' : 'image'} to be healthy: ${m.health.reason}`,
  )
  judge(m, now)
}

/** The clock was set forward, or the host slept: that time is none in which anything could prove itself. */
export function leap(m: Self, by: number): void {
  const later = (at: Millis): Millis => millis(at + by)
  if (m.stage.at === 'recovering') m.stage = { ...m.stage, since: later(m.stage.since) }
  if (m.stage.at !== 'verifying') return
  const { flippedAt, healthySince } = m.stage
  m.stage = {
    ...m.stage,
    flippedAt: later(flippedAt),
    healthySince: healthySince === null ? null : later(healthySince),
  }
}

/** Healthy from `now` on, and for how long that has to last, in a sentence. */
export const staysHealthy = (now: Millis, { minHealthy }: ReplaceIntent): string =>
  `healthy; it has to stay so until ${new Date(now + minHealthy).toISOString()}`

/** Verifying: has it been healthy for long enough, or is its time over? */
export function judge(m: Self, now: Millis): void {
  if (m.stage.at !== 'verifying') return
  const { intent, flippedAt, healthySince, confirm } = m.stage
  if (m.ledger?.plan === intent.plan && activePhase(m.ledger) === 'reversing' && intent.kind === 'replace')
    return revert(m, intent, 'the rollout is being undone')
  if (now - flippedAt >= intent.deadline) {
    const isWrittenOff = m.surges && m.ledger?.fenced.includes(m.node) === true
    if (intent.kind === 'replace' || isWrittenOff)
      return revert(m, intent, `not healthy within ${intent.deadline / 1000} s: ${m.health.reason}`)
    // Going back is the last resort, and so is its own image afresh: there is nothing further back. The permit is kept until the node is healthy,
    // or until operators want something else: that may be what mends it, and needs a permit of its own.
    if (m.ledger !== null && m.ledger.plan !== intent.plan)
      return release(
        m,
        intent,
        'rolledback',
        `not healthy, and generation ${m.ledger.generation} has begun: ${m.health.reason}`,
      )
  }
  if (healthySince === null || now - healthySince < intent.minHealthy) return
  if (confirm === 'not-yet' || (confirm !== 'asked' && now >= confirm)) {
    m.stage = { ...m.stage, confirm: 'asked' }
    m.effects.push({ type: 'confirm' })
    say(m, 'verifying', 'healthy; waiting for peers to confirm it')
  }
}

export function succeed(m: Self, intent: ReplaceIntent): void {
  if (intent.passing === true)
    release(m, intent, 'passed', 'healthy and confirmed on an image that may not be skipped; the next one is ahead')
  else release(m, intent, 'ok', 'healthy and confirmed')
}

export function revert(m: Self, intent: ReplaceIntent, failure: string): void {
  m.failures = 0
  const failed: ReplaceIntent = { ...intent, failure }
  if (!m.surges) {
    if (failed.oneWay === true && m.current === failed.to)
      return release(m, failed, 'rolledback', `${failure}; it stays on an image that has no way back`)
    if (failed.from === null || (failed.from === failed.to && failed.reconfigures !== true))
      return release(m, failed, 'rolledback', failure)
  }
  m.stage = { at: 'reverting', intent: failed, again: null }
  // Where nothing else is about to run, what its checks say holds, and is not said again.
  if (m.surges || m.current !== failed.from)
    m.health = { state: 'unknown', reason: 'no check has run since the flip back' }
  save(m, failed)
  say(m, 'reverting', failure)
}

/** To the image before. Who never left it is only put back into service: a layer that surges ends the new host, and one that could not be started anew may be drained. */
export function goBack(m: Self, { from }: ReplaceIntent): void {
  m.effects.push(m.surges || m.current === from ? { type: 'undrain' } : { type: 'flip', image: from!, actBy: null })
}

/** The permit goes back when the old image is healthy, at the latest after the deadline. */
export function recover(m: Self, now: Millis): void {
  if (m.stage.at !== 'recovering') return
  const { intent, since, outcome, reason } = m.stage
  if (m.health.state === 'passing' || now - since >= intent.deadline) release(m, intent, outcome, reason)
}

export function beginRecovery(m: Self, now: Millis, intent: ReplaceIntent): void {
  const reason = intent.failure ?? 'it was flipped back'
  m.stage = { at: 'recovering', intent, since: now, outcome: 'rolledback', reason }
  say(
    m,
    'reverting',
    m.surges ? `the new host is ended, and this one stays: ${reason}` : `back on the image before: ${reason}`,
  )
  recover(m, now)
}
