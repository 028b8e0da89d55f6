import { isReachable } from '../../protocol/identity/member-status.ts'
import { type Check, type Facts, names } from './types.ts'

/**
 * Lists the services that several groups offer. Sharing a service name is harmless if clients include the group in the
 * DNS name.
 */
function sharedServices({ members }: Facts): string[] {
  const groups = new Map<string, Set<string>>()
  for (const { group, services } of members.filter(isReachable))
    for (const { name } of services) groups.set(name, (groups.get(name) ?? new Set<string>()).add(group))
  return [...groups].flatMap(([name, { size }]) => (size > 1 ? [name] : [])).sort()
}

function resolverSummary({ info, checkup }: Facts): string {
  if (checkup.names === undefined) return `DNS resolution was not checked on ${info.name}`
  const { resolver, dns } = checkup.names
  if (resolver) return `names under .fleet resolve on ${info.name}`
  if (dns !== undefined)
    return `fleetd on ${info.name} serves DNS on ${dns}; your name server must forward names under .fleet to it, which was not checked`
  return `fleetd-resolver is off on ${info.name}; to resolve names under .fleet, run the Debian package's "/usr/share/fleetd/set-resolver on", or forward them to fleetd's --dns address`
}

export const NAMES: Check = {
  name: 'names',
  inspect({ info, checkup }) {
    const error = checkup.names?.error ?? null
    if (error === null) return []
    return [
      {
        severity: 'problem',
        what: `names under .fleet do not resolve on ${info.name} (${error}), so its programs cannot find services`,
        mend: 'Restart fleetd-resolver. If that does not help, its log says why: journalctl -u fleetd-resolver.',
        run: 'systemctl restart fleetd-resolver',
      },
    ]
  },
  good(facts) {
    const shared = sharedServices(facts)
    const advice = `; several groups offer ${names(shared)}, so use NAME.service.GROUP.fleet`
    const summary = resolverSummary(facts) + (shared.length > 0 ? advice : '')
    return facts.checkup.names?.resolver === true ? summary : { skipped: summary }
  },
}
