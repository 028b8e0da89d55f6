import { LIMITS } from '../../../protocol/index.ts'
import { isDenied } from '../rules/exclusions.ts'
import { isRefusal } from '../rules/refusal.ts'
import { rollbackImage } from '../rules/stages.ts'
import type { FormatAction, LedgerAction, PlanLookup } from '../state/value.ts'
import { applyToSingleRollout } from './apply.ts'
import type { SingleRolloutValue } from './value.ts'

const WRITTEN_OFF = ' failed: it was written off while it was being replaced: '

/**
 * Keeps the reducer from putting an image on the deny list when a host was only partitioned or written off
 * (invariant I12). The reducer adds no image to the list once a rollout has ended, so this function ends the rollout
 * first with an `abort` or `undo`. Returns the action to commit next. After an inserted action, the caller must still
 * commit `action`.
 */
export function withoutDenial(value: SingleRolloutValue, action: FormatAction, plans: PlanLookup): LedgerAction {
  const isInconclusive = action.type === 'write-off' || ('inconclusive' in action && action.inconclusive)
  if (!isInconclusive || value.plan === null) return action
  // Writing off a host overwrites the ledger's `reason`. Copy the existing text into the action, because it says why
  // the rollout ended.
  if (action.type === 'write-off' && value.reason.includes(WRITTEN_OFF))
    return { ...action, reason: value.reason.slice(0, LIMITS.reason) }
  const plan = plans(value.plan)?.body
  if (plan === undefined || isDenied(value, plan.image)) return action
  const result = applyToSingleRollout(value, action, plan)
  if (isRefusal(result) || !isDenied(result, plan.image)) return action
  return {
    type: rollbackImage(plan) === null ? 'abort' : 'undo',
    reason: result.reason.slice(0, LIMITS.reason),
    now: action.now,
  }
}
