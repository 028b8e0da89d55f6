import type { Millis, Plan } from '../../../protocol/index.ts'
import { missedProgressDeadline } from '../rules/stall.ts'
import type { AppState } from '../state/value.ts'
import { isPreDeploying } from './runs.ts'

/** Returns why the rollout counts as stalled, if it does. A preDeploy, a move and an awaited app have their own timeouts. */
export const stalled = (app: AppState, plan: Plan, now: Millis): string | undefined =>
  isPreDeploying(app) || app.waitsFor !== undefined || app.moves?.current !== undefined
    ? undefined
    : missedProgressDeadline(app, plan, now)

/**
 * Whether the rollout paused itself for lack of progress. Hosts may still update during such a pause, and an update
 * resumes the rollout.
 */
export const isPausedByStall = ({ phase, reason, hasOwnBudget }: AppState): boolean =>
  hasOwnBudget && phase === 'paused' && reason.code === 'stalled'
