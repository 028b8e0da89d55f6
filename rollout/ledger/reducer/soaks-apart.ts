// A `soaked` names its soak only by that soak's end, and the reducer also takes a later time. So a delayed `soaked` could
// end the next stage's soak at once. Only the proposer guards against that, because all versions' reducers must agree.

import { type Millis, millis } from '../../../protocol/index.ts'
import { isSoaking } from '../apps/soak.ts'
import { isRefusal, refuse } from '../rules/refusal.ts'
import { appState, appsOf, rolloutsIn } from '../state/read.ts'
import type { LedgerAction, LedgerValue, PlanLookup, Refusal } from '../state/value.ts'
import { apply } from './apply.ts'

/** Applies an action. Returns the result, and the action from which the other voters get the same. */
export function applyKeepingSoaksApart(
  value: LedgerValue,
  action: LedgerAction,
  plans: PlanLookup,
): { readonly action: LedgerAction; readonly result: LedgerValue | Refusal } {
  if (isForEarlierSoak(value, action))
    return { action, result: refuse('stale', 'the soak was not ended, because the request was for an earlier one') }
  const result = apply(value, action, plans)
  if (isRefusal(result) || !('now' in action) || action.type === 'grant') return { action, result }
  // An action that was delayed for a whole soak must not give the next soak the same end.
  const now = progressBeforeNewSoaks(value, result)
  if (now <= action.now) return { action, result }
  const redated = { ...action, now }
  return { action: redated, result: apply(value, redated, plans) }
}

function isForEarlierSoak(value: LedgerValue, action: LedgerAction): boolean {
  if (action.type !== 'soaked') return false
  const app = rolloutsIn(value).find(({ generation }) => generation === (action.generation ?? value.generation))
  return app !== undefined && isSoaking(app) && action.now > app.soakUntil
}

/** Returns when the rollouts that have just begun to soak a later stage had last made progress, or 0. */
function progressBeforeNewSoaks(before: LedgerValue, after: LedgerValue): Millis {
  const begun = appsOf(after).filter(
    ({ layer, phase, wave, soakUntil }) =>
      phase === 'soaking' && wave > 0 && soakUntil !== appState(before, layer).soakUntil,
  )
  return millis(Math.max(0, ...begun.map(({ layer }) => appState(before, layer).progressAt)))
}
