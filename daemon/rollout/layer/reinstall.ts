import type { Digest, Millis, Plan, Statement } from '../../../protocol/index.ts'
import { type Reinstall, reinstallFor } from '../../../rollout/index.ts'
import type { Driver } from '../../host/drivers/index.ts'
import type { LayerInit } from './init.ts'

/** The id of the plan, if it restarts this layer. One that restores data does so even if the release stays. */
export const restartPlanOf = (plan: Statement<Plan> | undefined, layer: string): Digest | undefined =>
  plan?.body.layer === layer && (plan.body.purpose === 'restart' || plan.body.restores !== undefined)
    ? plan.id
    : undefined

/**
 * Returns why a layer must be replaced even if it already runs the plan's image: its slot is tainted, its run settings
 * or a host variable have changed, or the plan is a restart. For a taint or a changed variable, the layer requests a
 * permit without waiting for a plan.
 */
export function reinstallOfLayer(driver: Driver, restartPlan: Digest | undefined, now: Millis): Reinstall | null {
  const { outdated } = driver.settings()
  const needed =
    reinstallFor(driver.current().taints, now) ??
    (outdated === undefined ? null : { reason: outdated, due: true, ordered: false })
  const waiting = (reason: string): Reinstall => needed ?? { reason, due: false, ordered: false }
  if (driver.settings().changed) return { ...waiting("the layer's run settings have changed"), reconfigures: true }
  if (restartPlan !== undefined && restartPlan !== driver.restartedFor()) return waiting('a restart was requested')
  return needed
}

/**
 * Returns a function that collects evidence from the current slot, once per set of taints. Call it before staging and
 * again before draining, because the slot may be tainted in between, which can be days. It never rejects, and returns
 * early if the signal aborts.
 */
export function createTaintEvidence({
  driver,
  now,
  evidence,
}: Pick<LayerInit, 'driver' | 'now' | 'evidence'>): (signal: AbortSignal) => Promise<void> {
  let kept: string | undefined
  return async signal => {
    const { taints, slot } = driver.current()
    const reinstall = reinstallFor(taints, now())
    const what = JSON.stringify([slot, taints])
    if (reinstall === null || what === kept) return
    await evidence.collect('marked', reinstall.reason, signal)
    if (!signal.aborted) kept = what
  }
}
