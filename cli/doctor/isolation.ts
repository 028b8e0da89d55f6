import { toFleetError } from '../../protocol/errors.ts'
import type { Context } from '../context.ts'
import { type Check, checkFailed, type Facts, type Finding, names } from './types.ts'

/** Fetches the apps that share an OS user. Never throws, and returns nothing if an older daemon lacks the route. */
export function gatherSharedUsers(client: Context['client']): Promise<Pick<Facts, 'sharedUsers' | 'sharedUsersError'>> {
  return client.call('GET /v1/shared-users').then(
    ({ shared }) => ({ sharedUsers: shared }),
    (error: unknown) => {
      const { code, message } = toFleetError(error)
      return code === 'not-found' ? {} : { sharedUsersError: message }
    },
  )
}

/** Lists the apps that this host runs as plain programs. Containers are omitted, as they cannot see host files. */
const programsHere = ({ releases, info }: Facts): string[] =>
  releases.filter(({ isContainer, runsOn }) => !isContainer && runsOn.includes(info.id)).map(({ app }) => app)

function unprivilegedDaemon(facts: Facts): Finding[] {
  const { info, checkup } = facts
  const apps = programsHere(facts)
  if (checkup.user === undefined || checkup.user.uid === 0 || apps.length === 0) return []
  return [
    {
      severity: 'warning',
      what:
        `fleetd is not root, so apps (${names(apps)}) run as the same user as fleetd, ` +
        `${checkup.user.name}: they can read ${info.dataDir}/node.key, use its API socket, ` +
        "and read each other's data and secrets",
      mend:
        'Anyone who may deploy to this host can impersonate it in the fleet. To isolate apps from the daemon, ' +
        'run fleetd as root (User=root in its unit) with a data directory that root owns.',
      run: 'systemctl edit fleetd',
    },
  ]
}

function missingProtections({ info, checkup: { protections } }: Facts): Finding[] {
  const findings: Omit<Finding, 'severity' | 'on'>[] = []
  if (protections?.descriptors === false)
    findings.push({
      what: 'fleetd cannot close file descriptors before it starts programs on this host, so those programs can inherit files that the daemon has open',
      mend: 'Install bash, util-linux and GNU coreutils 8.30 or later. The command below is for Alpine Linux.',
      run: 'apk add bash setpriv coreutils',
    })
  if (protections?.hardLinks === false)
    findings.push({
      what: 'fs.protected_hardlinks is off, so an app could take ownership of a root-owned file by hard-linking it into a directory that fleetd chowns to the app',
      mend: 'Enable fs.protected_hardlinks, and persist the setting in /etc/sysctl.conf.',
      run: 'sysctl fs.protected_hardlinks=1',
    })
  return findings.map(finding => ({ ...finding, severity: 'warning', on: info.name }))
}

/** Returns one finding for each set of apps that share an OS user, listing all affected hosts. */
function sharedUserFindings(shared: NonNullable<Facts['sharedUsers']>): Finding[] {
  const keyOf = ({ group, message }: (typeof shared)[number]): string => `${group} ${message}`
  return [...new Set(shared.map(keyOf))].map(key => {
    const alike = shared.filter(each => keyOf(each) === key)
    const { name, group, message, remedy, unprivileged } = alike[0]!
    return {
      severity: 'warning',
      what: `on ${names(alike.map(host => host.name))}, ${message}`,
      mend: `To isolate the apps from each other, ${remedy}.`,
      ...(unprivileged ? { on: name, run: 'systemctl edit fleetd' } : { run: `fleetctl deploy --group ${group}` }),
    }
  })
}

function daemonUser({ checkup: { user }, releasesError }: Facts): string {
  if (user?.uid === 0) return 'fleetd runs as root, which lets it run apps as a separate user'
  return releasesError !== undefined
    ? `a deployed app would run as ${user?.name}, the same user as fleetd`
    : `no app runs outside a container here; if one did, it would run as the same user as fleetd (${user?.name})`
}

export const ISOLATION: Check = {
  name: 'isolation',
  inspect(facts) {
    const { info, sharedUsers = [], sharedUsersError } = facts
    const own = unprivilegedDaemon(facts)
    const others = sharedUsers.filter(({ node }) => node !== info.id || own.length === 0)
    const findings = [...own, ...missingProtections(facts), ...sharedUserFindings(others)]
    if (sharedUsersError !== undefined)
      findings.push(checkFailed(`failed to check whether apps share an OS user: ${sharedUsersError}`))
    return findings
  },
  good(facts) {
    if (facts.checkup.user === undefined) return { skipped: 'this fleetd is too old to run releases' }
    return facts.sharedUsers === undefined
      ? { skipped: `${daemonUser(facts)}; this fleetd is too old to check whether apps share a user` }
      : `${daemonUser(facts)}; no app with secrets shares its user with another app`
  },
}
