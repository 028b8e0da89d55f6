import type { Digest } from '../../../protocol/index.ts'
import {
  apply,
  describePhase,
  genesis,
  type HostLabels,
  isPerApp,
  isRefusal,
  type LedgerAction,
  type LedgerValue,
  newestRollout,
  type PlanLookup,
  type Refusal,
  targetsOf,
} from '../../../rollout/index.ts'
import { convert, summariesOf } from '../../../rollout/ledger/legacy/convert.ts'
import type { LegacyValue } from '../../../rollout/ledger/legacy/value.ts'
import type { Progress } from '../../../rollout/ledger/state.ts'
import { knownPlans, NODES } from './fixtures.ts'

// Lets one test run on both formats of the ledger. vitest.config.ts lists the files that also run on the old one.

export type Format = 'per-app' | 'legacy'
export const FORMAT: Format = process.env.TEST_LEDGER_FORMAT === 'legacy' ? 'legacy' : 'per-app'

export const inFormat = (value: LegacyValue, format: Format = FORMAT): LedgerValue =>
  format === 'legacy' ? value : convert(value, summariesOf(value, knownPlans).summaries)

/** A ledger that has these targets, and has had no rollout. */
export const ledgerWith = (targets: Record<string, Digest> = {}, format: Format = FORMAT): LedgerValue =>
  inFormat({ ...genesis('web', NODES.slice(0, 3)), targets }, format)

/** Runs the reducer. A grant that names no app is for that of the newest rollout. */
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

/** Applies actions that must all be allowed. */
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

/** The newest rollout with its reason in words, and the targets of all apps. */
export function view(value: LedgerValue) {
  const rollout = newestRollout(value, knownPlans)
  const reason = describePhase(rollout, knownPlans(value.plan!)?.body)
  return { ...rollout, epoch: value.epoch, nextToken: value.nextToken, targets: targetsOf(value), reason }
}

/** Changes the newest rollout without the reducer. */
export const withRollout = (value: LedgerValue, change: Partial<Progress>): LedgerValue =>
  isPerApp(value)
    ? { ...value, apps: value.apps.map(app => (app.plan === value.plan ? { ...app, ...change } : app)) }
    : { ...value, ...change }

/** A host that only an empty selector matches. */
export const labels: HostLabels = { name: 'n0', matches: selector => selector.length === 0 }
