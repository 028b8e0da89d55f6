import { type Millis, millis, type Plan, type RolloutPhase } from '../../protocol/index.ts'
import { countBits, hasBit } from './bits.ts'
import type { LedgerValue } from './value.ts'

/**
 * The roster index at which each stage ends: canaries then the rest, one per wave, or a single stage. The last stage
 * covers the whole roster, so nodes skipped by `promote` are updated in it.
 */
export function stagesOf(plan: Plan): readonly number[] {
  if (plan.canary > 0) return [plan.canary, plan.roster.length]
  return plan.waves.length > 0 ? plan.waves : [plan.roster.length]
}

/** The current stage covers the roster indexes below this number. */
export const stageEnd = (value: LedgerValue, plan: Plan): number => stagesOf(plan)[value.wave] ?? plan.roster.length

/** The phase that a rollout is in, or was in when it was paused. */
export const activePhase = ({ phase, resumeTo }: LedgerValue): LedgerValue['phase'] =>
  phase === 'paused' && resumeTo !== null ? resumeTo : phase

/** Whether the phase belongs to a rollout that goes towards its plan's image. */
export const isForward = (phase: RolloutPhase): boolean =>
  phase === 'canary' || phase === 'rolling' || phase === 'soaking'

/** The roster index of the first node that a stage adds. */
export const stageStart = (plan: Plan, wave: number): number => (wave === 0 ? 0 : (stagesOf(plan)[wave - 1] ?? 0))

const isLast = (value: LedgerValue, plan: Plan): boolean => value.wave >= stagesOf(plan).length - 1

/** How long the current stage must stay healthy after all its nodes are updated, in milliseconds. */
export const soakOf = (value: LedgerValue, plan: Plan): number => (isLast(value, plan) ? plan.analysis : plan.soak)

/** Phase of a stage while its nodes are being replaced. */
export const phaseOf = (plan: Plan, wave: number): 'canary' | 'rolling' =>
  wave === 0 && plan.canary > 0 ? 'canary' : 'rolling'

/** Counts updated and failed nodes. A node that failed after its update counts only as failed. */
export function countSettled({ ok, failed }: Pick<LedgerValue, 'ok' | 'failed'>): { ok: number; failed: number } {
  const count = { ok: 0, failed: 0 }
  for (let index = 0; index < failed.length * 8; index++) {
    if (hasBit(failed, index)) count.failed += 1
    else if (hasBit(ok, index)) count.ok += 1
  }
  return count
}

/**
 * Whether a canary or `maxFailed` nodes have failed. From then on the generation can only roll back; if it cannot, no
 * further node is updated.
 */
export function hasFailed({ failed }: LedgerValue, plan: Plan): boolean {
  for (let index = 0; index < plan.canary; index++) if (hasBit(failed, index)) return true
  return countBits(failed) >= plan.maxFailed
}

/** The image to roll back to; null if the plan cannot be rolled back. */
export const rollbackImage = ({ previous, reversible }: Plan): Plan['previous'] => (reversible ? previous : null)

/** Stored in the value and compared by voters: do not reword (see `apply`). Refusals use `cannotRollBack`. */
export const storedNoRollbackText = ({ reversible, version }: Plan): string =>
  reversible
    ? 'there is no image before it to go back to'
    : `there is no way back past ${version}, which says so of itself`

/** Why a plan cannot be rolled back, for refusals. */
export const cannotRollBack = ({ reversible, version }: Plan): string =>
  reversible ? 'there is no previous image to roll back to' : `${version} is marked irreversible`

/** Advances the phase if its condition is met. `progressAt` must be the time of the action being applied. */
export function advance(value: LedgerValue, plan: Plan): LedgerValue {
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
export function nextStage(value: LedgerValue, plan: Plan): LedgerValue {
  const going = { ...value, soakUntil: 0 as Millis, resumeTo: null, reason: plan.reason }
  if (isLast(value, plan)) {
    return { ...going, phase: 'done', targets: { ...value.targets, [plan.layer]: plan.image } }
  }
  return advance({ ...going, wave: value.wave + 1, phase: phaseOf(plan, value.wave + 1) }, plan)
}

/** Roster indexes of drained nodes. A drain can last weeks, so they are updated later instead (`isBehind`). */
function drained({ permits }: LedgerValue, { roster }: Plan): ReadonlySet<number> {
  return new Set(permits.flatMap(({ kind, node }) => (kind === 'drain' ? roster.indexOf(node) : [])))
}

/** Whether any permit other than a drain is held. */
const isUnderWay = ({ permits }: LedgerValue): boolean => permits.some(({ kind }) => kind !== 'drain')

/**
 * Whether a node was skipped while drained and must still catch up with a finished rollout. It does not move forward
 * once the failure limit is reached.
 */
export function isBehind(value: LedgerValue, plan: Plan, index: number): boolean {
  if (index < 0 || hasBit(value.writtenOff, index)) return false
  if (value.phase === 'rolled-back') return hasBit(value.ok, index)
  return value.phase === 'done' && !hasBit(value.ok, index) && !hasBit(value.failed, index) && !hasFailed(value, plan)
}

function forward(value: LedgerValue, plan: Plan): LedgerValue {
  const end = stageEnd(value, plan)
  // Drained nodes are not skipped in the canary stage or before any node is updated: the image is still untested.
  const passed = value.phase !== 'canary' && countBits(value.ok) > 0 ? drained(value, plan) : new Set<number>()
  for (let index = 0; index < end; index++) if (!hasFinished(value, index) && !passed.has(index)) return value
  const last = isLast(value, plan)
  if (last && isUnderWay(value)) return value
  const wait = last || leftAfter(value, plan, end) ? soakOf(value, plan) : 0
  if (wait === 0) return nextStage(value, plan)
  // `who` and the reason below are stored in the value and compared by voters: do not reword (see `apply`).
  const who = last ? 'all nodes' : plan.canary > 0 ? 'the canaries' : `wave ${value.wave + 1} of ${plan.waves.length}`
  return {
    ...value,
    phase: 'soaking',
    soakUntil: millis(value.progressAt + wait),
    reason: `${who} must stay well for ${wait / 1000} s`,
  }
}

/** A failed canary does not count as finished: it triggers a rollback, unless an operator promotes it. */
function hasFinished(value: LedgerValue, index: number): boolean {
  if (hasBit(value.ok, index) || hasBit(value.writtenOff, index)) return true
  return value.phase !== 'canary' && hasBit(value.failed, index)
}

/** Whether any node remains after this stage. If none does, the soak between stages is skipped. */
function leftAfter(value: LedgerValue, plan: Plan, end: number): boolean {
  for (let index = end; index < plan.roster.length; index++) if (!hasFinished(value, index)) return true
  return false
}

function backward(value: LedgerValue, plan: Plan): LedgerValue {
  const passed = drained(value, plan)
  for (let index = 0; index < plan.roster.length; index++)
    if (hasBit(value.ok, index) && !hasBit(value.writtenOff, index) && !passed.has(index)) return value
  if (isUnderWay(value)) return value
  const { [plan.layer]: _, ...others } = value.targets
  const targets = plan.previous === null ? others : { ...others, [plan.layer]: plan.previous }
  return { ...value, phase: 'rolled-back', targets }
}

/** Whether the phase ends a generation, so that a new plan may start. */
export const isOver = (phase: RolloutPhase): boolean =>
  phase === 'idle' || phase === 'done' || phase === 'rolled-back' || phase === 'aborted'

/**
 * The value as the next plan sees it. A running local rollout counts as done, because it does not wait for offline
 * nodes: its image becomes the group's target, and they catch up when they return.
 */
export function settled(value: LedgerValue): LedgerValue {
  const newest = value.history.at(-1)
  if (!value.local || newest === undefined || (value.phase !== 'rolling' && value.phase !== 'soaking')) return value
  const targets = { ...value.targets, [newest.layer]: newest.image }
  return { ...value, phase: 'done', soakUntil: 0 as Millis, targets }
}

export const limitReached = (plan: Plan): string =>
  `generation ${plan.generation} has reached its failure limit with ${plan.version}, and ${cannotRollBack(plan)}: abort it and start another`
