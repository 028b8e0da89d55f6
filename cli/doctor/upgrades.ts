import { AGENT_LAYER, capabilitiesOf, isReachable } from '../../protocol/index.ts'
import { isOlder } from '../version.ts'
import { type Facts, type Finding, names } from './types.ts'

/** Reports members that are too old to accept a plan, policy or other document from a newer fleetd version. */
export function upgradesNeeded({ members }: Facts): Finding[] {
  const byReason = new Map<string, string[]>()
  for (const { name, needsUpgrade } of members.filter(isReachable))
    if (needsUpgrade !== undefined)
      byReason.set(needsUpgrade.reason, [...(byReason.get(needsUpgrade.reason) ?? []), name])
  return [...byReason].map(([reason, hosts]) => ({
    severity: 'problem',
    what: `fleetd on ${names(hosts)} is too old: it ${reason}`,
    mend: 'Upgrade fleetd on those hosts. They will then automatically fetch the signed changes that the old version rejected.',
    on: hosts[0]!,
    run: 'fleetctl version',
  }))
}

/** Reports members on fleetd 0.1 or 0.2 that joined or returned after their group's ledger moved to a newer format. */
export function tooOldForLedger({ members, ledgers }: Facts): Finding[] {
  return ledgers.flatMap(({ group, ledger }): Finding[] => {
    const hosts = members
      .filter(member => member.group === group && isReachable(member) && !capabilitiesOf(member).readsPerAppLedger)
      .map(({ name }) => name)
    if (ledger?.perApp !== true || hosts.length === 0) return []
    return [
      {
        severity: 'problem',
        what: `fleetd on ${names(hosts)} is too old for the ledger of group ${group}: programs keep running there, but the old fleetd cannot take part in rollouts`,
        mend: 'Install the current package on those hosts, and restart fleetd. "fleetctl upgrade" cannot upgrade them.',
        on: hosts[0]!,
        run: 'systemctl restart fleetd',
      },
    ]
  })
}

/**
 * Reports a version mismatch between fleetctl and the daemon. The remedy differs if the daemon was installed by
 * `fleetctl upgrade`, because installing an OS package does not replace such a daemon.
 */
export function fleetctlMismatch({ fleetctl, info, members }: Facts): Finding[] {
  if (fleetctl === info.version) return []
  const what = `this fleetctl is version ${fleetctl}, but the daemon is version ${info.version}`
  const warning = (finding: Pick<Finding, 'what' | 'mend' | 'run'>): Finding[] => [
    { severity: 'warning', on: info.name, ...finding },
  ]
  const layers = members.find(({ id }) => id === info.id)?.layers ?? []
  if (!layers.some(({ layer, version }) => layer === AGENT_LAYER && version?.startsWith('fleetd:')))
    return warning({
      what,
      mend: 'Install fleetctl and fleetd from the same package, and restart the daemon.',
      run: 'systemctl restart fleetd',
    })
  if (isOlder(fleetctl, info.version))
    return warning({
      what,
      mend: `"fleetctl upgrade" replaces only daemons. Install the ${info.version} package on the machine where you run fleetctl.`,
      run: 'fleetctl version',
    })
  return warning({
    what: `${what}; the daemon was installed by "fleetctl upgrade", so installing a package does not replace it`,
    mend: 'Roll out the newer fleetd package to the daemons.',
    run: 'fleetctl upgrade',
  })
}
