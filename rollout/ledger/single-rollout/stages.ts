import { type Millis, millis, type Plan } from '../../../protocol/index.ts'
import { isLastStage, isReversed, phaseOf, soakAfterStage } from '../rules/stages.ts'
import type { SingleRolloutValue } from './value.ts'

/**
 * Explains why a plan cannot be rolled back. Voters store and compare this text, so do not reword it (see
 * `applyToSingleRollout`). For the text of a refusal, which is not stored, use `cannotRollBack` instead.
 */
export const storedNoRollbackText = ({ reversible, version }: Plan): string =>
  reversible
    ? 'there is no image before it to go back to'
    : `there is no way back past ${version}, which says so of itself`

/**
 * Moves the rollout to its next phase if the current phase is complete. `progressAt` must be the time of the action
 * being applied.
 */
export function advance(value: SingleRolloutValue, plan: Plan): SingleRolloutValue {
  switch (value.phase) {
    case 'canary':
    case 'rolling':
      return forward(value, plan)
    case 'reversing':
      return backward(value, plan)
    default:
      return value
  }
}

/** Moves to the next stage, or to `done` after the last one. */
export function nextStage(value: SingleRolloutValue, plan: Plan): SingleRolloutValue {
  const going = { ...value, soakUntil: 0 as Millis, resumeTo: null, reason: plan.reason }
  if (isLastStage(value, plan)) {
    return { ...going, phase: 'done', targets: { ...value.targets, [plan.layer]: plan.image } }
  }
  return advance({ ...going, wave: value.wave + 1, phase: phaseOf(plan, value.wave + 1) }, plan)
}

function forward(value: SingleRolloutValue, plan: Plan): SingleRolloutValue {
  const wait = soakAfterStage(value, plan)
  if (wait === undefined) return value
  if (wait === 0) return nextStage(value, plan)
  const last = isLastStage(value, plan)
  // `who` and the reason below are stored in the value and compared by voters: do not reword (see `applyToSingleRollout`).
  const who = last ? 'all nodes' : plan.canary > 0 ? 'the canaries' : `wave ${value.wave + 1} of ${plan.waves.length}`
  return {
    ...value,
    phase: 'soaking',
    soakUntil: millis(value.progressAt + wait),
    reason: `${who} must stay well for ${wait / 1000} s`,
  }
}

function backward(value: SingleRolloutValue, plan: Plan): SingleRolloutValue {
  if (!isReversed(value, plan)) return value
  const { [plan.layer]: _, ...others } = value.targets
  const targets = plan.previous === null ? others : { ...others, [plan.layer]: plan.previous }
  return { ...value, phase: 'rolled-back', targets }
}

/**
 * Marks a running rollout with `coordination: local` as done, so that the next plan can start. Such a rollout does not
 * wait for offline nodes. Its image becomes the one that the group should run, and those nodes install it when they
 * return.
 */
export function settled(value: SingleRolloutValue): SingleRolloutValue {
  const newest = value.history.at(-1)
  if (!value.local || newest === undefined || (value.phase !== 'rolling' && value.phase !== 'soaking')) return value
  const targets = { ...value.targets, [newest.layer]: newest.image }
  return { ...value, phase: 'done', soakUntil: 0 as Millis, targets }
}
