import { millis } from '../../protocol/index.ts'
import { isSoaking } from '../ledger/apps/soak.ts'
import { stalled } from '../ledger/apps/stall.ts'
import type { Duty, DutyView, Finding } from './duty.ts'
import { ProgressTimes, TIMER_PACING, type TimedRollout, timesRollouts } from './progress.ts'

/** Pauses a rollout that makes no progress for too long. */
export const stall: Duty = {
  name: 'stall',
  pacing: TIMER_PACING,
  applies: timesRollouts,
  start() {
    const times = new ProgressTimes()
    return {
      observe: view => times.update(view),
      look: view =>
        times.rollouts
          .filter(({ app }) => app.phase !== 'paused' && !isSoaking(app))
          .map(rollout => judge(view, rollout)),
    }
  },
}

function judge(view: DutyView, { app, plan, since, from }: TimedRollout): Finding {
  const idleMs = view.now.monotonic - since
  const leftMs = plan.deadline + plan.progressDeadline - idleMs
  if (leftMs > 0) return { type: 'later', inMs: leftMs }
  const now = millis(Math.ceil(from + idleMs))
  const reason = stalled(app, plan, now)
  if (reason === undefined) return { type: 'later', inMs: TIMER_PACING.retryMs }
  return {
    type: 'due',
    key: `${app.generation} ${app.progressAt}`,
    action: { type: 'stall', generation: app.generation, reason, now },
    rosterSize: plan.roster.length,
  }
}
