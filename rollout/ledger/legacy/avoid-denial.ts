import { LIMITS } from '../../../protocol/index.ts'
import { apply } from '../apply.ts'
import { isDenied } from '../exclusions.ts'
import { isRefusal } from '../refusal.ts'
import { rollbackImage } from '../stages.ts'
import { isPerApp, type LedgerAction, type LedgerValue, type PlanLookup } from '../value.ts'

const WRITTEN_OFF = ' failed: it was written off while it was being replaced: '

/**
 * The frozen reducer denies the image of a host that fails its turn, even if the host was only cut off or written off
 * (I12). It denies nothing once the rollout has ended, so a voter ends the rollout first. This returns the action to
 * commit next: one of another type means that `action` must follow.
 */
export function withoutDenial(value: LedgerValue, action: LedgerAction, plans: PlanLookup): LedgerAction {
  const isInconclusive = action.type === 'write-off' || ('inconclusive' in action && action.inconclusive)
  if (!isInconclusive || isPerApp(value) || value.plan === null) return action
  // A write-off replaces the stored reason, which says why the rollout has ended.
  if (action.type === 'write-off' && value.reason.includes(WRITTEN_OFF))
    return { ...action, reason: value.reason.slice(0, LIMITS.reason) }
  const plan = plans(value.plan)?.body
  if (plan === undefined || isDenied(value, plan.image)) return action
  const result = apply(value, action, plans)
  if (isRefusal(result) || isPerApp(result) || !isDenied(result, plan.image)) return action
  return {
    type: rollbackImage(plan) === null ? 'abort' : 'undo',
    reason: result.reason.slice(0, LIMITS.reason),
    now: action.now,
  }
}
