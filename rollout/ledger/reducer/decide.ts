import { isSoaking } from '../apps/soak.ts'
import { capabilitiesOfLedger } from '../formats.ts'
import { actionsOf, type Change } from '../paxos/batch.ts'
import type { ProposerOutcome } from '../paxos/messages.ts'
import { isRefusal, refuse } from '../rules/refusal.ts'
import { rolloutsIn } from '../state/read.ts'
import type { ActionOf, LedgerAction, LedgerValue, PlanLookup, Refusal } from '../state/value.ts'
import { apply, type GroupRules, plansNeeded, withRules } from './apply.ts'

/** The result of applying a change to a ledger value. */
export interface Decision {
  readonly value: LedgerValue
  /** The change for the voters to apply: the actions that were not refused. Null if the ledger value is unchanged. */
  readonly applied: Change | null
  /** One entry per action, in order: its refusal, or undefined if it was not refused. */
  readonly refusals: readonly (Refusal | undefined)[]
}

export const unchanged = (value: LedgerValue): Decision => ({ value, applied: null, refusals: [] })

export interface DecisionContext {
  readonly plan: PlanLookup
  readonly rules?: GroupRules | undefined
  /** Whether an action's caller has given up. Such an action is skipped, as the caller may have asked another voter. */
  readonly isWithdrawn?: ((action: LedgerAction) => boolean) | undefined
}

/** Runs the reducer on each action. Returns undefined if this node lacks a plan that an action needs. */
export function decide(
  from: LedgerValue,
  change: Change,
  { plan, rules, isWithdrawn }: DecisionContext,
): Decision | undefined {
  let value = from
  const actions: LedgerAction[] = []
  const refusals: (Refusal | undefined)[] = []
  for (const asked of actionsOf(change)) {
    if (isWithdrawn?.(asked) === true) {
      refusals.push(undefined)
      continue
    }
    if (plansNeeded(value, asked).some(id => plan(id) === undefined)) return undefined
    const { abort, rest } = splitAbort(value, asked)
    const before = afterAbort(value, abort, plan)
    const action = withRules(before, rest, rules, plan)
    const result = refuseIfOtherSoak(before, action) ?? apply(before, action, plan)
    refusals.push(isRefusal(result) ? result : undefined)
    if (isRefusal(result)) continue
    if (abort !== undefined && before !== value) actions.push(abort)
    actions.push(action)
    value = result
  }
  return { value, refusals, applied: actions.length > 1 ? { type: 'batch', actions } : (actions[0] ?? null) }
}

/** Separates a start from the abort that comes with it. The abort is dropped if the ledger takes no batches. */
function splitAbort(value: LedgerValue, action: LedgerAction): { abort?: ActionOf<'abort'>; rest: LedgerAction } {
  if (action.type !== 'start') return { rest: action }
  const { supersedes, ...rest } = action
  return supersedes !== undefined && capabilitiesOfLedger(value).batches
    ? { abort: { ...supersedes, now: rest.now }, rest }
    : { rest }
}

/** Applies an abort. Returns `value` itself if there is none, or if the rollout has already ended. */
export function afterAbort(value: LedgerValue, abort: ActionOf<'abort'> | undefined, plan: PlanLookup): LedgerValue {
  const result = abort === undefined ? value : apply(value, abort, plan)
  return isRefusal(result) ? value : result
}

/**
 * The reducer takes any `soaked` from a soak's end on, so a delayed one could end the next stage's soak at once. Only the
 * proposer refuses it, because the reducers of all versions must agree. Older versions name a soak only by its end.
 */
function refuseIfOtherSoak(value: LedgerValue, action: LedgerAction): Refusal | undefined {
  if (action.type !== 'soaked') return undefined
  const app = rolloutsIn(value).find(({ generation }) => generation === (action.generation ?? value.generation))
  if (app === undefined || !isSoaking(app)) return undefined
  const isOther = action.now > app.soakUntil || (action.wave ?? app.wave) !== app.wave
  return isOther ? refuse('stale', 'the soak was not ended, because the request was for an earlier one') : undefined
}

/**
 * Returns one outcome per action, or a single outcome for a read. If `decision` is undefined, every outcome is a
 * `no-quorum` failure with the given `reason`.
 */
export function outcomesOf(change: Change | null, decision: Decision | undefined, reason: string): ProposerOutcome[] {
  return (change === null ? [null] : actionsOf(change)).map((_, at) => {
    if (decision === undefined) return { type: 'no-quorum', reason }
    const { value, refusals } = decision
    const refusal = refusals[at]
    return refusal === undefined ? { type: 'committed', value } : { type: 'refused', refusal, value }
  })
}
