import type { MemberView } from '../../protocol/api/index.ts'
import { isReachable } from '../../protocol/identity/member-status.ts'
import { domainLine, USE_PLACEMENT } from '../apps/status/misplaced.ts'
import { plural } from '../output/text.ts'
import { type Check, checkFailed, type Finding, names, type ReleaseFact, unreadableIn } from './types.ts'

/** Returns one finding for each distinct reason why hosts refuse a release. */
function refusalsOf({ app, group, refusals }: ReleaseFact): Finding[] {
  return [...new Set(refusals.map(({ reason }) => reason))].map(reason => {
    const hosts = refusals.filter(each => each.reason === reason).map(({ name }) => name)
    return {
      severity: 'problem',
      what: `${names(hosts)} ${hosts.length === 1 ? 'does' : 'do'} not run app ${app} of group ${group}: ${reason}`,
      mend: 'Fix the cause. Each host then starts the app automatically.',
      run: `fleetctl status ${app} --group ${group}`,
    }
  })
}

function placementFindings({
  app,
  group,
  leftRunning,
  missingReplicas,
  dataProblem,
  portConflicts,
  overcommitted,
}: ReleaseFact): Finding[] {
  const finding = (severity: Finding['severity'], what: string | undefined, mend: string): Finding[] =>
    what === undefined ? [] : [{ severity, what, mend, run: `fleetctl ps ${app} --group ${group}` }]
  return [
    ...finding(
      'problem',
      missingReplicas,
      "Bring the app's hosts back, add a host that matches its placement, or change the placement.",
    ),
    ...finding(
      'problem',
      dataProblem,
      'Bring that host back or correct its tags. If it is gone, deploy the app elsewhere with --allow-data-loss, and restore a snapshot.',
    ),
    ...finding('problem', portConflicts, 'Give one of the apps a different port or placement, or add a host.'),
    ...finding(
      'warning',
      overcommitted,
      'Lower run.resources.memory for an app on those hosts and redeploy it, or move an app to another host.',
    ),
    ...finding('warning', leftRunning, `To stop the app on those hosts, ${USE_PLACEMENT}.`),
  ]
}

const domainFindings = ({ app, group, domains = [] }: ReleaseFact): Finding[] =>
  domains
    .filter(({ state }) => state !== 'ready')
    .map(domain => ({
      severity: 'problem',
      what: domainLine(domain),
      mend: "Fix the cause. For a certificate, the domain must lead to the ingress's hosts, with port 80 open.",
      run: `fleetctl status ${app} --group ${group}`,
    }))

const serviceFindings = ({ app, group, failingServices = [] }: ReleaseFact): Finding[] =>
  failingServices.slice(0, 1).map(first => ({
    severity: 'problem',
    what: `app ${app} of group ${group} does not serve on ${plural(failingServices.length, 'host')}, such as ${first}`,
    mend: 'Fix the cause. The service is back in DNS once its checks pass.',
    run: `fleetctl logs ${app} --group ${group}`,
  }))

const appFindings = ({ app, group, problems = [] }: ReleaseFact): Finding[] =>
  problems.map(({ severity, text, remedy, command = `fleetctl status ${app} --group ${group}` }) => ({
    severity,
    what: `app ${app} of group ${group}: ${text}`,
    mend: remedy,
    run: command,
  }))

const RELEASES: Check = {
  name: 'releases',
  inspect(facts) {
    if (facts.releasesError === undefined)
      return facts.releases.flatMap(release => [
        ...refusalsOf(release),
        ...placementFindings(release),
        ...domainFindings(release),
        ...serviceFindings(release),
        ...appFindings(release),
      ])
    return [checkFailed(`the apps of the fleet could not be checked: ${facts.releasesError}`)]
  },
  good({ releases, checkup, ledgers }) {
    if (checkup.user === undefined) return { skipped: 'this fleetd is too old to run releases' }
    const unread = ledgers.filter(({ ledger }) => ledger === null).map(({ group }) => group)
    if (unread.length > 0) return unreadableIn(unread)
    return releases.length === 0
      ? 'none is deployed'
      : `${plural(releases.length, 'app')} deployed; no host is rejecting a release`
  },
}

const changedLayers = ({ layers }: MemberView): string[] =>
  layers.filter(({ settingsChanged }) => settingsChanged === true).map(({ layer }) => layer)

const SETTINGS: Check = {
  name: 'settings',
  inspect({ members }) {
    const changed = new Map<string, { layer: string; group: string; hosts: string[] }>()
    for (const member of members.filter(isReachable))
      for (const layer of changedLayers(member)) {
        const key = `${member.group}/${layer}`
        if (!changed.has(key)) changed.set(key, { layer, group: member.group, hosts: [] })
        changed.get(key)!.hosts.push(member.name)
      }
    return [...changed.values()].map(({ layer, group, hosts }) => ({
      severity: 'warning',
      what:
        `the run settings of layer ${layer} have changed in the configuration of ${names(hosts)}, ` +
        "but the layer's program still runs with the old settings",
      mend: 'The next rollout applies the new settings. To apply them now, do a rolling restart.',
      run: `fleetctl restart ${layer} --group ${group}`,
    }))
  },
  good: () => 'no host needs a restart to apply changed run settings',
}

export const RELEASES_AND_SETTINGS: readonly Check[] = [RELEASES, SETTINGS]
