import type { Digest, Millis, Plan, Statement } from '../../../protocol/index.ts'
import { type Mark, markOf } from '../../../rollout/index.ts'
import type { Driver } from '../../host/drivers/index.ts'
import type { LayerInit } from './init.ts'

/** The id of the plan, if it restarts this layer. */
export const restartPlanOf = (plan: Statement<Plan> | undefined, layer: string): Digest | undefined =>
  plan?.body.purpose === 'restart' && plan.body.layer === layer ? plan.id : undefined

/**
 * Returns why a layer must be replaced even if it already runs the plan's image: its slot is marked for reinstallation,
 * its run settings or a host variable have changed, or the plan is a restart. For a marked slot or a changed variable,
 * the layer requests a permit without waiting for a plan.
 */
export function markOfLayer(driver: Driver, restartPlan: Digest | undefined, now: Millis): Mark | null {
  const { outdated } = driver.settings()
  const marked =
    markOf(driver.current().marks, now) ??
    (outdated === undefined ? null : { reason: outdated, due: true, ordered: false })
  const waiting = (reason: string): Mark => marked ?? { reason, due: false, ordered: false }
  if (driver.settings().changed) return { ...waiting("the layer's run settings have changed"), reconfigures: true }
  if (restartPlan !== undefined && restartPlan !== driver.restartedFor()) return waiting('a restart was requested')
  return marked
}

/**
 * Returns a function that collects evidence from the current slot if the slot is marked (drift, hotfix or taint), once
 * per set of marks. Call the function before staging and again before draining, because the slot may be marked in
 * between, which can be days. The function never rejects, and returns early if the signal aborts.
 */
export function createMarkedSlot({
  driver,
  now,
  evidence,
}: Pick<LayerInit, 'driver' | 'now' | 'evidence'>): (signal: AbortSignal) => Promise<void> {
  let kept: string | undefined
  return async signal => {
    const { marks, slot } = driver.current()
    const mark = markOf(marks, now())
    const what = JSON.stringify([slot, marks])
    if (mark === null || what === kept) return
    await evidence.collect('marked', mark.reason, signal)
    if (!signal.aborted) kept = what
  }
}
