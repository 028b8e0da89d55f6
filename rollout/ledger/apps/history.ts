import { isStop, isUndeployment, keepsProgram, type Plan } from '../../../protocol/index.ts'
import { activePhase, countSettled, isForward, isOver } from '../rules/stages.ts'
import type { App, HistoryEntry } from '../state/state.ts'
import { NO_ROLLOUT } from './app.ts'

/** The maximum number of generations in an app's history. */
export const MAX_APP_HISTORY = 16
/** The maximum length of a finished generation's reason in the history, in characters. */
const MAX_DETAIL = 200

/** Summarizes the current rollout for its history entry. */
export function endOf(app: App): NonNullable<HistoryEntry['end']> {
  const reason = { ...app.reason, detail: [...app.reason.detail].slice(0, MAX_DETAIL).join('') }
  return { phase: app.phase, reason, ...countSettled(app), at: app.progressAt }
}

/** Returns the generations that have completed, oldest first. */
export const completed = (app: App): HistoryEntry[] => app.history.filter(past => (past.end ?? app).phase === 'done')

/** Returns the last generation that has completed, or 0. */
export const lastCompleted = (app: App): number => completed(app).at(-1)?.generation ?? 0

/** Moves the current rollout into the history, where operator orders can no longer change it. */
export const archived = <T extends App>(app: T): T => ({
  ...app,
  ...NO_ROLLOUT,
  history: app.history.map(past => (past.end === null ? { ...past, end: endOf(app) } : past)),
})

/**
 * Trims a history to `length`. Up to half of the entries are reserved for the last successful rollout of each image, so
 * that restarts and failed rollouts cannot push these out of the history.
 */
export function trimmed(history: readonly HistoryEntry[], length: number = MAX_APP_HISTORY): readonly HistoryEntry[] {
  const done = history.filter(({ end }) => end?.phase === 'done')
  const kept = done.filter(past => done.findLast(({ image }) => image === past.image) === past).slice(-length / 2)
  const dropped = history.filter(past => !kept.includes(past)).slice(0, Math.max(0, history.length - length))
  return history.filter(past => !dropped.includes(past))
}

/** Whether an operator has stopped the app, and no rollout is starting it again. */
export function isStopped(app: App): boolean {
  const { target, history } = app
  if (isForward(activePhase(app)) && !isStop(history.at(-1)!.version)) return false
  return history.some(({ image, version }) => image === target?.image && isStop(version))
}

export const isStoppedOrStopping = (app: App): boolean =>
  isForward(activePhase(app)) ? isStop(app.history.at(-1)!.version) : isStopped(app)

/** The ledger has special rules only for these plans, because the voters of any other may run fleetd 0.3. */
export const stopsOrStarts = ({ history }: App, plan: Plan): boolean =>
  keepsProgram(plan) &&
  (isStop(plan.version) || history.some(({ image, version }) => image === plan.previous && isStop(version)))

/** Whether the app was undeployed, or has no release because its first rollout failed. */
export function isGone({ phase, target, stopped, history }: App): boolean {
  if (!isOver(phase) || target?.hold != null) return false
  return target === null ? stopped : history.some(past => past.image === target.image && isUndeployment(past.version))
}
