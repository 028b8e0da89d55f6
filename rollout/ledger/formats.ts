// The two formats of a ledger value, side by side. Code elsewhere asks `capabilitiesOfLedger` or `formatOf` instead of
// testing the format.
import { capabilitiesOf, type Digest, LIMITS } from '../../protocol/index.ts'
import { stateOf } from './apps/app.ts'
import { applyToApps, plansForApps } from './apps/apply.ts'
import { applyToSingleRollout } from './single-rollout/apply.ts'
import { withoutDenial } from './single-rollout/avoid-denial.ts'
import { convert, convertedForReading, layerStateOf, summariesOf } from './single-rollout/convert.ts'
import { generationsOf } from './single-rollout/history.ts'
import { MAX_VALUE_BYTES, type PlanSummary, type SingleRolloutValue } from './single-rollout/value.ts'
import type {
  AppLedger,
  AppState,
  FormatAction,
  LedgerAction,
  LedgerValue,
  PlanLookup,
  Refusal,
} from './state/value.ts'

/** What a group can do with its ledger. */
export interface LedgerCapabilities {
  /** Each app has its own rollout, budget and permits, and may have a placement, jobs and a record of its data. */
  readonly perAppRollouts: boolean
  /** Requests may share a write, and voters may skip the prepare phase. Voters of fleetd 0.1 and 0.2 allow neither. */
  readonly batches: boolean
  /** Voters may free the permits of a lost host. */
  readonly reclaimsPermits: boolean
  /** The policy's limit on the whole group's unavailable hosts applies. */
  readonly capsGroup: boolean
  readonly maxValueBytes: number
  readonly maxRecoveryBytes: number
  isReadableBy(member: { readonly features: readonly string[] }): boolean
}

interface Format<Value extends LedgerValue> {
  readonly capabilities: LedgerCapabilities
  apply(value: Value, action: FormatAction, plans: PlanLookup): LedgerValue | Refusal
  plansFor(value: Value, action: LedgerAction): readonly (Digest | null)[]
  /** The action that must be committed before `action`, or `action` itself. */
  firstStep(value: Value, action: FormatAction, plans: PlanLookup): LedgerAction
  /** What a `start` must carry to convert the value. Undefined if it needs no conversion, or a plan is missing. */
  conversion(value: Value, plans: PlanLookup): readonly PlanSummary[] | undefined
  /** The value as its readers see it. */
  read(value: Value, plans: PlanLookup | undefined): AppLedger
  /** One app's view of the value. `ledger` is the result of `read`. */
  stateOf(value: Value, ledger: AppLedger, layer: string): AppState
  /** The entries of the value that name a plan. */
  planEntries(value: Value): readonly { readonly plan: Digest }[]
}

const PER_APP: Format<AppLedger> = {
  capabilities: {
    perAppRollouts: true,
    batches: true,
    reclaimsPermits: true,
    capsGroup: true,
    maxValueBytes: LIMITS.ledgerValue,
    maxRecoveryBytes: LIMITS.recovery,
    isReadableBy: member => capabilitiesOf(member).readsPerAppLedger,
  },
  apply: applyToApps,
  plansFor: plansForApps,
  firstStep: (_value, action) => action,
  conversion: () => undefined,
  read: value => value,
  stateOf: (value, _ledger, layer) => stateOf(value, layer),
  planEntries({ apps }) {
    const targets = apps.flatMap(({ target, before }) => [target, before]).filter(target => target !== null)
    return [
      ...apps.flatMap(({ history }) => history),
      ...targets.flatMap(({ scopes, undone }) => [...scopes, ...undone]),
    ]
  },
}

const SINGLE_ROLLOUT: Format<SingleRolloutValue> = {
  capabilities: {
    perAppRollouts: false,
    batches: false,
    reclaimsPermits: false,
    capsGroup: false,
    maxValueBytes: MAX_VALUE_BYTES,
    maxRecoveryBytes: MAX_VALUE_BYTES,
    isReadableBy: () => true,
  },
  apply(value, action, plans) {
    if (action.type === 'start-stack' && action.convert !== undefined)
      return applyToApps(convert(value, action.convert), action, plans)
    if (action.type !== 'start')
      return applyToSingleRollout(value, action, value.plan === null ? undefined : plans(value.plan)?.body)
    return action.convert === undefined
      ? applyToSingleRollout(value, action, action.plan.body)
      : applyToApps(convert(value, action.convert), action, plans)
  },
  plansFor: value => [value.plan],
  firstStep: withoutDenial,
  conversion(value, plans) {
    const { summaries, isComplete } = summariesOf(value, plans)
    return isComplete ? summaries : undefined
  },
  read: convertedForReading,
  stateOf: layerStateOf,
  planEntries: generationsOf,
}

export const formatOf = (value: LedgerValue): Format<LedgerValue> => (value.format === 3 ? PER_APP : SINGLE_ROLLOUT)

/** A ledger whose value is not known yet is assumed to be in the format that every ledger begins in. */
export const capabilitiesOfLedger = (value: LedgerValue | null | undefined): LedgerCapabilities =>
  (value == null ? SINGLE_ROLLOUT : formatOf(value)).capabilities
