import { isUndeployment, type Plan } from '../../../protocol/index.ts'
import { refuse } from '../rules/refusal.ts'
import {
  activePhase,
  cannotRollBack,
  hasFailed,
  isForward,
  isLastStage,
  isOver,
  limitReached,
  rollbackImage,
} from '../rules/stages.ts'
import type { AppState, Reason, Refusal } from '../state/value.ts'
import { advance, nextStage, withoutWrittenOff, wrongPhase } from './progress.ts'
import { isPausedByStall } from './stall.ts'
import { held } from './target.ts'

// Applies operator orders to a rollout: pause, resume, promote, abort and undo.

const already = ({ generation, phase }: AppState): Refusal =>
  refuse('unchanged', `generation ${generation} is ${phase} already`)

export function pause(app: AppState, reason: Reason): AppState | Refusal {
  const { phase } = app
  if (isForward(phase) || phase === 'reversing') return { ...app, phase: 'paused', resumeTo: phase, reason }
  // Turn a pause caused by a stall, which would end by itself, into an operator's pause, which does not.
  if (isPausedByStall(app)) return { ...app, reason }
  return phase === 'paused' ? already(app) : wrongPhase(app)
}

export function resume(app: AppState, plan: Plan, reason: Reason): AppState | Refusal {
  const { generation, phase, resumeTo } = app
  // A rollout that paused for lack of progress can finish by itself once its hosts are repaired. Resuming it is then a
  // no-op, so that a script that repairs the hosts and then resumes does not fail.
  const isTooLate = isOver(phase) && (phase === 'aborted' || app.hasStalled !== true)
  if (resumeTo === null)
    return refuse(isTooLate ? 'phase' : 'unchanged', `generation ${generation} is ${phase}, not paused`)
  if (isForward(resumeTo) && hasFailed(app, plan)) return refuse('denied', limitReached(plan))
  // Try to advance now: the stage may have finished during the pause, and no later action would notice.
  return advance({ ...app, phase: resumeTo, resumeTo: null, reason }, plan)
}

/** Skips the rest of the current stage or soak. */
export function promote(app: AppState, plan: Plan, reason: Reason): AppState | Refusal {
  const phase = activePhase(app)
  if (phase !== 'soaking' && (!isForward(phase) || isLastStage(app, plan)))
    return refuse(
      'phase',
      `generation ${app.generation} is ${app.phase}; only a canary, a wave or a soak can be promoted`,
    )
  if (hasFailed(app, plan)) return refuse('denied', limitReached(plan))
  const promoted = nextStage(app, plan)
  return promoted.phase === 'done' || reason.detail === '' ? promoted : { ...promoted, reason }
}

export function abort(app: AppState, reason: Reason): AppState | Refusal {
  if (isOver(app.phase)) return app.phase === 'aborted' ? already(app) : wrongPhase(app)
  return { ...app, phase: 'aborted', resumeTo: null, reason, target: held(app.target, 'aborted', app.terms!) }
}

export function undo(app: AppState, plan: Plan, reason: Reason): AppState | Refusal {
  if (app.phase === 'rolled-back' || app.phase === 'reversing') return already(app)
  if (rollbackImage(plan) === null) return refuse('denied', `generation ${app.generation}: ${cannotRollBack(plan)}`)
  const placed = isUndeployment(plan.version) ? { ...app.undeployedFrom, undeployedFrom: null } : {}
  return advance(withoutWrittenOff({ ...app, ...placed, phase: 'reversing', resumeTo: null, reason }, plan), plan)
}
