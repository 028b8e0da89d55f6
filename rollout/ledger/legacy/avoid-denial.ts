import { apply } from '../apply.ts'
import { isDenied } from '../exclusions.ts'
import { isRefusal } from '../refusal.ts'
import { rollbackImage } from '../stages.ts'
import { isPerApp, type LedgerAction, type LedgerValue, type PlanLookup } from '../value.ts'

/**
 * The frozen reducer denies the image of a host that fails its turn, even if the host was only cut off or written off
 * (I12). It denies nothing once the rollout has ended, so this returns an action that ends it, to be committed first.
 */
export function endingBefore(value: LedgerValue, action: LedgerAction, plans: PlanLookup): LedgerAction | undefined {
  const isInconclusive = action.type === 'write-off' || (action.type === 'release' && action.inconclusive)
  if (!isInconclusive || isPerApp(value) || value.plan === null) return undefined
  const plan = plans(value.plan)?.body
  if (plan === undefined || isDenied(value, plan.image)) return undefined
  const result = apply(value, action, plans)
  if (isRefusal(result) || isPerApp(result) || !isDenied(result, plan.image)) return undefined
  return { type: rollbackImage(plan) === null ? 'abort' : 'undo', reason: result.reason.slice(0, 512), now: action.now }
}
