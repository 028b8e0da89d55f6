import {
  capabilitiesOf,
  FleetError,
  grantsOf,
  isReachable,
  type JOB_ROUTES,
  runSettingsOf,
} from '../../../protocol/index.ts'
import { appState } from '../../../rollout/index.ts'
import { readOrThrow } from '../../rollout/index.ts'
import { jobViews } from '../../rollout/jobs/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { Handlers, OpenTunnel } from '../http/index.ts'
import { memberFinder } from './member-finder.ts'

export function jobHandlers({ cluster, rollouts }: ServerDeps): Handlers<keyof typeof JOB_ROUTES> {
  const { list, nameOf } = memberFinder(cluster)
  return {
    async 'GET /v1/jobs/:group/:app'({ params: { group, app } }, signal) {
      const known = list()
      if (!known.some(member => member.group === group))
        throw new FleetError('not-found', `no host is in group ${group}; see "fleetctl members"`)
      const state = appState(await readOrThrow(rollouts.groups, group, signal), app)
      const manifest = state.target === null ? undefined : await rollouts.appPeers.manifest(state.target.image, signal)
      const jobs = manifest?.release && runSettingsOf(manifest.release).jobs
      return { group, app, jobs: jobViews(state, jobs, nameOf, cluster.fleetTime()) }
    },
  }
}

/**
 * Opens tunnels for remote commands. The target host verifies each command and its signatures, because this daemon only
 * relays the traffic and cannot read it.
 */
export function runTunnel({ cluster, host }: ServerDeps): OpenTunnel {
  const { find } = memberFinder(cluster)
  return async (reference, deployer) => {
    const member = find(reference)
    const grants = deployer && grantsOf(cluster.trust.demand().policy, [deployer])
    if (grants?.some(({ groups }) => groups.includes(member.group)) === false)
      throw new FleetError('unauthorized', `this deployer key may not run commands in group ${member.group}`)
    if (!isReachable(member)) throw new FleetError('unavailable', `${member.name} is ${member.status}`)
    if (!capabilitiesOf(member).runsJobs)
      throw new FleetError(
        'refused',
        `fleetd ${member.version} on ${member.name} is too old to run one-off commands; upgrade it`,
      )
    return host.oneOffs.connect(member.id)
  }
}
