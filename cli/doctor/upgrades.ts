import { AGENT_LAYER } from '../../protocol/agent.ts'
import { isReachable } from '../../protocol/member-status.ts'
import { isOlder } from '../version.ts'
import { type Facts, type Finding, names } from './types.ts'

/** Members that have refused a plan, a policy or another document of a newer release. */
export function upgradesNeeded({ members }: Facts): Finding[] {
  const byReason = new Map<string, string[]>()
  for (const { name, needsUpgrade } of members.filter(isReachable))
    if (needsUpgrade !== undefined)
      byReason.set(needsUpgrade.reason, [...(byReason.get(needsUpgrade.reason) ?? []), name])
  return [...byReason].map(([reason, hosts]) => ({
    severity: 'problem',
    what: `fleetd on ${names(hosts)} is too old: it ${reason}`,
    mend: 'Upgrade fleetd there. It then fetches what it refused from its peers.',
    on: hosts[0]!,
    run: 'fleetctl version',
  }))
}

/** Members of 0.1 or 0.2 that joined or returned after their group's ledger changed its format. */
export function tooOldForLedger({ members, ledgers }: Facts): Finding[] {
  return ledgers.flatMap(({ group, ledger }): Finding[] => {
    const hosts = members
      .filter(member => member.group === group && isReachable(member) && !member.features?.includes('app-ledger'))
      .map(({ name }) => name)
    if (ledger?.perApp !== true || hosts.length === 0) return []
    return [
      {
        severity: 'problem',
        what: `fleetd on ${names(hosts)} is too old for the ledger of group ${group}: its programs keep running, but it follows no rollout`,
        mend: 'Install the current package there to upgrade fleetd, and restart it. "fleetctl upgrade" cannot reach it.',
        on: hosts[0]!,
        run: 'systemctl restart fleetd',
      },
    ]
  })
}

/** A fleetctl of another version than its daemon. After `fleetctl upgrade`, a package no longer replaces the daemon. */
export function fleetctlMismatch({ fleetctl, info, members }: Facts): Finding[] {
  if (fleetctl === info.version) return []
  const what = `this fleetctl is ${fleetctl}, but the daemon is ${info.version}`
  const warning = (finding: Pick<Finding, 'what' | 'mend' | 'run'>): Finding[] => [
    { severity: 'warning', on: info.name, ...finding },
  ]
  const layers = members.find(({ id }) => id === info.id)?.layers ?? []
  if (!layers.some(({ layer, version }) => layer === AGENT_LAYER && version?.startsWith('fleetd:')))
    return warning({
      what,
      mend: 'Install both from the same package, and restart the daemon.',
      run: 'systemctl restart fleetd',
    })
  if (isOlder(fleetctl, info.version))
    return warning({
      what,
      mend: `"fleetctl upgrade" replaces only daemons. Install the package of ${info.version} where you run fleetctl.`,
      run: 'fleetctl version',
    })
  return warning({
    what: `${what}, and runs from its agent layer, which installing a package does not change`,
    mend: 'Roll the newer package out.',
    run: 'fleetctl upgrade',
  })
}
