import type { Digest, Millis, Plan, Statement } from '../../protocol/index.ts'
import { type Mark, markOf } from '../../rollout/index.ts'
import type { Driver } from '../host/drivers/index.ts'

/** The id of the plan, if it restarts this layer. */
export const restartPlanOf = (plan: Statement<Plan> | undefined, layer: string): Digest | undefined =>
  plan?.body.purpose === 'restart' && plan.body.layer === layer ? plan.id : undefined

/**
 * Why a layer has to be replaced even by a plan for the image that it runs: its slot is marked, its run settings have
 * changed, or the plan is a restart. Only marks of the slot make it ask for a permit without a plan.
 */
export function markOfLayer(driver: Driver, restartPlan: Digest | undefined, now: Millis): Mark | null {
  const marked = markOf(driver.current().marks, now)
  const waiting = (reason: string): Mark => marked ?? { reason, due: false, ordered: false }
  if (driver.settings().changed) return { ...waiting('its run settings have changed'), reconfigures: true }
  if (restartPlan !== undefined && restartPlan !== driver.restartedFor()) return waiting('it is to be restarted')
  return marked
}
