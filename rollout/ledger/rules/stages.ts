import type { Plan, RolloutPhase } from '../../../protocol/index.ts'
import { countBits, hasBit } from '../state/bits.ts'
import { rosterIndex } from '../state/roster.ts'
import type { Progress, RolloutState } from '../state/value.ts'

/**
 * Returns the roster index at which each stage ends. A plan has either two stages (the canaries, then the rest), one
 * stage per wave, or a single stage. The last stage covers the whole roster, so it also updates the nodes that
 * `promote` skipped.
 */
export function stagesOf(plan: Plan): readonly number[] {
  if (plan.canary > 0) return [plan.canary, plan.roster.length]
  return plan.waves.length > 0 ? plan.waves : [plan.roster.length]
}

/** How many hosts, counted from the start of the plan's list, the current canary or wave and all earlier ones cover. */
export const stageEnd = (app: RolloutState, plan: Plan): number => stagesOf(plan)[app.wave] ?? plan.roster.length

/** The phase that a rollout is in, or was in when it was paused. */
export const activePhase = ({ phase, resumeTo }: Pick<Progress, 'phase' | 'resumeTo'>): RolloutPhase =>
  phase === 'paused' && resumeTo !== null ? resumeTo : phase

/** Whether a rollout in this phase is rolling forward to its plan's image. */
export const isForward = (phase: RolloutPhase): phase is 'canary' | 'rolling' | 'soaking' =>
  phase === 'canary' || phase === 'rolling' || phase === 'soaking'

/** The index in the plan's roster of the first node that stage number `wave` updates. */
export const stageStart = (plan: Plan, wave: number): number => (wave === 0 ? 0 : (stagesOf(plan)[wave - 1] ?? 0))

export const isLastStage = (app: RolloutState, plan: Plan): boolean => app.wave >= stagesOf(plan).length - 1

/** How long the current stage must stay healthy after all its nodes are updated, in milliseconds. */
export const soakOf = (app: RolloutState, plan: Plan): number => (isLastStage(app, plan) ? plan.analysis : plan.soak)

/** Phase of a stage while its nodes are being replaced. */
export const phaseOf = (plan: Plan, wave: number): 'canary' | 'rolling' =>
  wave === 0 && plan.canary > 0 ? 'canary' : 'rolling'

/** Counts updated and failed nodes. A node that failed after its update counts only as failed. */
export function countSettled({ ok, failed }: Pick<RolloutState, 'ok' | 'failed'>): { ok: number; failed: number } {
  const count = { ok: 0, failed: 0 }
  for (let index = 0; index < failed.length * 8; index++) {
    if (hasBit(failed, index)) count.failed += 1
    else if (hasBit(ok, index)) count.ok += 1
  }
  return count
}

/**
 * Whether a canary has failed, or at least `maxFailed` nodes have. From then on, the rollout can only roll back. If
 * rollback is impossible, no more nodes are updated.
 */
export function hasFailed({ failed }: RolloutState, plan: Plan): boolean {
  for (let index = 0; index < plan.canary; index++) if (hasBit(failed, index)) return true
  return countBits(failed) >= plan.maxFailed
}

/** The image to roll back to; null if the plan cannot be rolled back. */
export const rollbackImage = ({ previous, reversible }: Plan): Plan['previous'] => (reversible ? previous : null)

/** Why a plan cannot be rolled back, for refusals. */
export function cannotRollBack({ reversible, version, followsIrreversible }: Plan): string {
  if (reversible) return 'there is no previous image to roll back to'
  return followsIrreversible === undefined
    ? `${version} is marked irreversible`
    : `the previous image is older than ${followsIrreversible}, which is marked irreversible`
}

/**
 * Returns the roster indexes of drained nodes. A drain can last weeks, so the rollout skips these nodes, which catch up
 * later (see `isBehind`).
 */
function drained({ permits }: RolloutState, plan: Plan): ReadonlySet<number> {
  return new Set(permits.flatMap(({ kind, node }) => (kind === 'drain' ? rosterIndex(plan, node) : [])))
}

/** Whether any permit is held, not counting drains and operating system updates of another layer. */
const isUnderWay = ({ permits }: RolloutState): boolean =>
  permits.some(({ kind, app }) => kind !== 'drain' && (kind !== 'reboot' || app === undefined))

/**
 * Whether a node was skipped while drained and must still catch up with a finished rollout or rollback. The node does
 * not install the new image if the rollout has reached its failure limit.
 */
export function isBehind(app: RolloutState, plan: Plan, index: number): boolean {
  if (index < 0 || hasBit(app.writtenOff, index)) return false
  if (app.phase === 'rolled-back') return hasBit(app.ok, index)
  return app.phase === 'done' && !hasBit(app.ok, index) && !hasBit(app.failed, index) && !hasFailed(app, plan)
}

/** Returns the current stage's soak time in milliseconds, or undefined if the stage is not complete yet. */
export function soakAfterStage(app: RolloutState, plan: Plan): number | undefined {
  const end = stageEnd(app, plan)
  // A stage may finish without its drained nodes, but only once the image has been tested: the canary stage must be
  // over, and at least one node updated.
  const passed = app.phase !== 'canary' && countBits(app.ok) > 0 ? drained(app, plan) : new Set<number>()
  for (let index = 0; index < end; index++) if (!hasFinished(app, index) && !passed.has(index)) return undefined
  const last = isLastStage(app, plan)
  if (last && isUnderWay(app)) return undefined
  return last || leftAfter(app, plan, end) ? soakOf(app, plan) : 0
}

/**
 * Whether a rollout has finished with the host at `index` in its plan. A failed canary does not count as finished: it
 * triggers a rollback, unless an operator promotes the rollout.
 */
function hasFinished(app: RolloutState, index: number): boolean {
  if (hasBit(app.ok, index) || hasBit(app.writtenOff, index)) return true
  return app.phase !== 'canary' && hasBit(app.failed, index)
}

/** Whether any node remains after this stage. If none does, the soak between stages is skipped. */
function leftAfter(app: RolloutState, plan: Plan, end: number): boolean {
  for (let index = end; index < plan.roster.length; index++) if (!hasFinished(app, index)) return true
  return false
}

/** Whether a rollback is complete. */
export function isReversed(app: RolloutState, plan: Plan): boolean {
  const passed = drained(app, plan)
  for (let index = 0; index < plan.roster.length; index++)
    if (hasBit(app.ok, index) && !hasBit(app.writtenOff, index) && !passed.has(index)) return false
  return !isUnderWay(app)
}

/** Whether the phase ends a generation, so that a new plan may start. */
export const isOver = (phase: RolloutPhase): boolean =>
  phase === 'idle' || phase === 'done' || phase === 'rolled-back' || phase === 'aborted'

export const limitReached = (plan: Plan): string =>
  `the rollout of ${plan.version} (generation ${plan.generation}) has reached its failure limit, and ${cannotRollBack(plan)}; abort it and start another`
