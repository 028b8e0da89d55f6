import { ALERTS } from './alerts.ts'
import { DAMAGE } from './damage.ts'
import { HOST } from './host.ts'
import { HOLDERS } from './images.ts'
import { INVITES } from './invites.ts'
import { ISOLATION } from './isolation.ts'
import { NAMES } from './names.ts'
import { NETWORK } from './network.ts'
import { PRIVATE_NETWORK } from './private-network.ts'
import { RELEASES_AND_SETTINGS } from './releases.ts'
import { ROLLOUTS_AND_IMAGES } from './rollouts.ts'
import { SNAPSHOTS } from './snapshots.ts'
import { TARGETS } from './targets.ts'
import { type Check, type Facts, type Finding, OFFLINE, offlineReport } from './types.ts'

const CHECKS: readonly Check[] = [
  ...NETWORK,
  ...HOST,
  DAMAGE,
  ...ROLLOUTS_AND_IMAGES,
  TARGETS,
  HOLDERS,
  ...RELEASES_AND_SETTINGS,
  SNAPSHOTS,
  NAMES,
  PRIVATE_NETWORK,
  ISOLATION,
  INVITES,
  ALERTS,
]

export type HostFinding = Required<Finding>

/** The result of one check. */
export interface CheckResult {
  readonly check: string
  readonly findings: readonly HostFinding[]
  readonly pending?: readonly string[]
  /** The summary of a check that passed. Empty if it was skipped, or has findings or pending conditions. */
  readonly good: string
  /** Why the check could not run, or not in full. */
  readonly skipped?: string
}

/** Runs all checks. If the daemon belongs to no fleet, only the fleet, disk and damage checks run. */
export function diagnose(facts: Facts): CheckResult[] {
  const checks =
    facts.info.fleet === null ? [NETWORK[0]!, ...HOST.filter(({ name }) => name === 'disk'), DAMAGE] : CHECKS
  return checks.map(({ name, inspect, pending: pendingOf, good, needsNetwork }) => {
    if (needsNetwork && offlineReport(facts)) return { check: name, findings: [], good: '', ...OFFLINE }
    const findings = inspect(facts).map(finding => withHost(finding, facts.info.name))
    const pending = pendingOf?.(facts) ?? []
    const summary = findings.length + pending.length === 0 ? good(facts) : ''
    return {
      check: name,
      findings,
      pending,
      ...(typeof summary === 'string' ? { good: summary } : { good: '', ...summary }),
    }
  })
}

function withHost(finding: Finding, self: string): HostFinding {
  const { on, run, ...text } = finding
  return on === undefined ? { ...text, on: self, run } : { ...finding, on }
}

/** Returns a finding's sort rank. A lost quorum comes first, because it blocks the fixes for other problems. */
const rankOf = ({ severity, check }: Finding & { readonly check: string }): number =>
  severity === 'warning' ? 2 : check === 'quorum' ? 0 : 1

/** Lists the findings of all checks, with problems before warnings. */
export const bySeverity = (all: readonly CheckResult[]): (HostFinding & { readonly check: string })[] =>
  all
    .flatMap(({ check, findings }) => findings.map(finding => ({ check, ...finding })))
    .sort((a, b) => rankOf(a) - rankOf(b))
