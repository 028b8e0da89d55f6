import { type Millis, millis } from '../../protocol/index.ts'
import { askReady, confirmRemoval, planToInstall, reconcile, requestPermit, stage } from './acquire-permit.ts'
import { drain, reread, resumeFlip } from './drain-and-flip.ts'
import { proposeRelease, retire } from './release-permit.ts'
import { type ReplacementState, save } from './state.ts'
import { drainLast, handOver } from './surge.ts'
import { checkVerification, commit, goBack, recover } from './verify-health.ts'

// Timers of the replacement state machine: computes the next wake time and runs the step that is due.

/** Runs the step or retry that is due. */
export function runDue(m: ReplacementState, now: Millis): void {
  if (m.saving !== null) {
    if (m.saving.again !== null && now >= m.saving.again) save(m, m.saving.intent)
    return
  }
  const at = m.stage
  if (at.at === 'idle' || at.at === 'binding') return
  if (at.at === 'verifying') return checkVerification(m, now)
  if (at.at === 'recovering') return recover(m, now)
  if (at.again === null || now < at.again) return
  switch (at.at) {
    case 'staging':
      return stage(m, at.wanted)
    case 'readying':
      return askReady(m, at.wanted)
    case 'asking':
      return requestPermit(m, now)
    case 'draining':
      return drain(m, now, at.intent)
    case 'rereading':
      return reread(m, now, at.intent)
    case 'flipping':
      return at.resumedAt === undefined ? reread(m, now, at.intent) : resumeFlip(m, at.intent, at.resumedAt)
    case 'committing':
      return commit(m, at.intent)
    case 'reverting':
      m.stage = { ...at, again: null }
      goBack(m, at.intent)
      return
    case 'handing-over':
      return at.drains ? drainLast(m, at.intent) : handOver(m, now, at.intent)
    case 'retiring':
      return retire(m, at.intent)
    case 'undraining':
      m.stage = { ...at, again: null }
      m.effects.push({ type: 'undrain' })
      return
    case 'releasing':
      m.stage = { ...at, again: null }
      return proposeRelease(m, at.intent)
    case 'resuming':
      m.stage = { ...at, again: null }
      m.effects.push({ type: 'reread', asked: now })
      return
    case 'awaiting-health':
      m.stage = { ...at, again: null }
      return reconcile(m, now)
    case 'removing':
      if (!at.stops) return confirmRemoval(m, now)
      m.stage = { ...at, again: null }
      m.effects.push({ type: 'remove', reason: 'the last attempt to stop the app failed' })
      return
    case 'installing':
      m.stage = { ...at, again: null }
      m.effects.push({ type: 'stage', image: at.image, plan: planToInstall(m, at.image) })
      return
    default:
      return at satisfies never
  }
}

/** Returns the next wake time, or null if the state machine is only waiting for input. */
export function nextWake(m: ReplacementState, now: Millis): Millis | null {
  if (m.saving !== null) return m.saving.again
  switch (m.stage.at) {
    case 'idle':
    case 'binding':
      return null
    case 'verifying': {
      const times = [m.stage.flippedAt + m.stage.intent.deadline]
      if (m.stage.healthySince !== null) times.push(m.stage.healthySince + m.stage.intent.minHealthy)
      if (typeof m.stage.confirm === 'number') times.push(m.stage.confirm)
      const ahead = times.filter(at => at > now)
      return ahead.length === 0 ? null : millis(Math.min(...ahead))
    }
    case 'recovering':
      return m.stage.checksContact === true ? null : millis(m.stage.since + m.stage.intent.deadline)
    default:
      return m.stage.again
  }
}
