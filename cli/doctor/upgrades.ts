import { type Facts, type Finding, isReachable, names } from './types.ts'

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
