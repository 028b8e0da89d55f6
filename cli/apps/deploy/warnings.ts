import { posix } from 'node:path'
import { type Release, settings } from '../../../protocol/index.ts'
import type { RolloutStartOptions } from '../../rollouts/start.ts'
import type { DeployFile } from '../file/file.ts'
import { timeWarnings } from '../jobs/schedules.ts'
import { USE_PLACEMENT } from '../status/misplaced.ts'
import { areDevicesWithSomeOffline } from './devices.ts'
import type { Facts } from './facts.ts'
import type { Healthcheck } from './image-facts.ts'
import { type Host, listed } from './preflight.ts'

/** The warnings that apply even if the release is already deployed. */
export const releaseWarnings = (facts: Facts): string[] => [
  ...(facts.misplaced === undefined ? [] : [`${facts.misplaced}; to stop the app on those hosts, ${USE_PLACEMENT}`]),
  ...droppedVolumes(facts.running?.release, facts.release),
  ...sharedServices(facts),
  ...renamedByStack(facts),
  ...timeWarnings(facts),
]

const renamedByStack = ({ unstacked, release }: Facts): string[] =>
  unstacked === undefined
    ? []
    : [
        `"stack" makes ${release.layer} a new app with no data, and app ${unstacked.app} keeps running; if it is to replace that app, copy the data and run "fleetctl undeploy ${unstacked.app}"`,
      ]

const sharedServices = ({ group, services }: Facts): string[] =>
  services.flatMap(({ service, groups }) => {
    const others = groups.filter(other => other !== group)
    if (others.length === 0) return []
    const where = `${others.length === 1 ? 'group' : 'groups'} ${listed(others)}`
    return (
      `service ${service} is also in ${where}, so ${service}.service.fleet resolves to hosts of several groups; ` +
      `use ${service}.service.${group}.fleet, or ${service}.service.\${FLEET_GROUP}.fleet in a deploy file`
    )
  })

export function uncheckedWarnings({ path }: Pick<DeployFile, 'path'>, healthcheck: Healthcheck): string[] {
  if (healthcheck === 'present') return []
  const unless = healthcheck === 'unknown' ? ', unless its image has a HEALTHCHECK' : ''
  return [`${path} has no run.checks, so the release counts as healthy as long as it keeps running${unless}`]
}

export function deviceWarnings({ placement }: Facts, hosts: readonly Host[], options: RolloutStartOptions): string[] {
  if (options.coordination !== undefined || placement != null || !areDevicesWithSomeOffline(hosts)) return []
  return [
    'a device that goes offline during its update blocks the rollout to the other devices; to let each device update independently, set rollout.coordination to local',
  ]
}

/** Returns a warning for each writable volume of the running release whose files the next release would not see. */
export function droppedVolumes(running: Pick<Release, 'run'> | undefined, next: Pick<Release, 'run'>): string[] {
  const kept = volumesOf(next).map(({ source }) => directoryOf(source))
  return volumesOf(running)
    .filter(({ source, options }) => !options.includes('ro') && !kept.some(dir => directoryOf(source).startsWith(dir)))
    .map(
      ({ source, target }) =>
        `run.volumes no longer lists ${source}, so the release starts without the data in ${target}; ` +
        `the files stay on the hosts, and "${source}:${target}" mounts them again`,
    )
}

function volumesOf(release: Pick<Release, 'run'> | undefined): (settings.Volume & { source: string })[] {
  return settings.volumesOf(release?.run ?? {}).flatMap(volume => {
    const { source, ...rest } = settings.splitVolume(volume)
    return source === undefined ? [] : [{ source, ...rest }]
  })
}

/** Returns a volume's directory with a trailing slash. A name such as `db` is short for `./volumes/db`. */
function directoryOf(source: string): string {
  const path = /^[./$]/.test(source) ? source : `./volumes/${source}`
  return posix.join(path.replace(/^\./, '${FLEET_DATA}'), '/')
}
