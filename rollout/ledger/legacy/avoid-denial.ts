import { LIMITS } from '../../../protocol/index.ts'
import { apply } from '../rules/apply.ts'
import { isDenied } from '../rules/exclusions.ts'
import { isRefusal } from '../rules/refusal.ts'
import { rollbackImage } from '../rules/stages.ts'
import { isPerApp, type LedgerAction, type LedgerValue, type PlanLookup } from '../state/value.ts'

const WRITTEN_OFF = ' failed: it was written off while it was being replaced: '

/**
 * Keeps the legacy reducer from putting an image on the deny list when a host was only partitioned or written off
 * (invariant I12). That reducer adds no image to the list once a rollout has ended, so this function ends the rollout
 * first with an `abort` or `undo`. Returns the action to commit next. After an inserted action, the caller must still
 * commit `action`.
 */
export function withoutDenial(value: LedgerValue, action: LedgerAction, plans: PlanLookup): LedgerAction {
  const isInconclusive = action.type === 'write-off' || ('inconclusive' in action && action.inconclusive)
  if (!isInconclusive || isPerApp(value) || value.plan === null) return action
  // Writing off a host overwrites the ledger's `reason`. Copy the existing text into the action, because it says why
  // the rollout ended.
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
