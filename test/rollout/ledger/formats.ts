import type { Digest } from '../../../protocol/index.ts'
import {
  apply,
  describePhase,
  genesis,
  type HostLabels,
  isRefusal,
  type LedgerAction,
  type LedgerValue,
  newestRollout,
  type PlanLookup,
  type Refusal,
  targetsOf,
} from '../../../rollout/index.ts'
import { convert, summariesOf } from '../../../rollout/ledger/single-rollout/convert.ts'
import type { SingleRolloutValue } from '../../../rollout/ledger/single-rollout/value.ts'
import type { Progress } from '../../../rollout/ledger/state/state.ts'
import { knownPlans, NODES } from './fixtures.ts'

// Helpers that let a test run on both ledger formats. vitest.config.ts lists the test files that also run on the legacy
// format.

export type Format = 'per-app' | 'legacy'
export const FORMAT: Format = process.env.TEST_LEDGER_FORMAT === 'legacy' ? 'legacy' : 'per-app'

export const inFormat = (value: SingleRolloutValue, format: Format = FORMAT): LedgerValue =>
  format === 'legacy' ? value : convert(value, summariesOf(value, knownPlans).summaries)

/** Creates a ledger value with the given target images and no rollout history. */
export const ledgerWith = (targets: Record<string, Digest> = {}, format: Format = FORMAT): LedgerValue =>
  inFormat({ ...genesis('web', NODES.slice(0, 3)), targets }, format)

/** Applies an action with the ledger reducer. If a grant names no app, the newest rollout's app is used. */
export function attempt(
  value: LedgerValue,
  action: LedgerAction,
  plans: PlanLookup = knownPlans,
): LedgerValue | Refusal {
  if (action.type !== 'grant') return apply(value, action, plans)
  const app = action.converge ?? (newestRollout(value, plans).layer || 'app')
  const isForHost = action.drain === true || action.reboot !== undefined
  return apply(value, { ...(isForHost ? { apps: [app] } : { app }), ...action }, plans)
}

/** Applies the actions in order, and throws if the reducer refuses any of them. */
export const applied = (value: LedgerValue, ...actions: LedgerAction[]): LedgerValue =>
  actions.reduce((before, action) => {
    const result = attempt(before, action)
    if (isRefusal(result)) throw new Error(`${action.type}: ${result.reason}`)
    return result
  }, value)

export function refused(value: LedgerValue, action: LedgerAction): Refusal['refused'] | 'allowed' {
  const result = attempt(value, action)
  return isRefusal(result) ? result.refused : 'allowed'
}

/** Returns the newest rollout's state, with its reason formatted as text, and the target images of all apps. */
export function view(value: LedgerValue) {
  const rollout = newestRollout(value, knownPlans)
  const reason = describePhase(rollout, knownPlans(value.plan!)?.body)
  return { ...rollout, epoch: value.epoch, nextToken: value.nextToken, targets: targetsOf(value), reason }
}

/** Overwrites fields of the newest rollout directly, bypassing the reducer. */
export const withRollout = (value: LedgerValue, change: Partial<Progress>): LedgerValue =>
  value.format === 3
    ? { ...value, apps: value.apps.map(app => (app.plan === value.plan ? { ...app, ...change } : app)) }
    : { ...value, ...change }

/** The labels of a host without tags, which matches only an empty selector. */
export const labels: HostLabels = { name: 'n0', matches: selector => selector.length === 0 }
