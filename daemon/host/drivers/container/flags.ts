// Turns run settings into the engine's command line. To prevent flag injection, a setting only ever becomes the value
// in `--flag=value`, or an argument after the image's name.
import { FleetError, type RunSettings, settings } from '../../../../protocol/index.ts'
import type { ProgramInstance } from '../runtime.ts'
import type { Engine } from './engine.ts'
import { healthcheckFlags } from './healthcheck.ts'
import { findInit } from './host-support.ts'
import type { LoadedImage } from './images.ts'
import { limitFlags } from './limits.ts'
import type { ContainerUser } from './user.ts'

/** The flags for every container. The engine's logging is off, because fleetd keeps the output. */
const FIXED_FLAGS = ['--pull=never', '--log-driver=none']

/** Podman rejects these, and they change nothing that a program relies on. */
const TMPFS_HINT = /atime$|^nr_/

/** Returns the flag once for each value. */
export const flagsFor = (name: string, values: string | number | readonly string[] | undefined): string[] =>
  [values ?? []].flat().map(value => `--${name}=${value}`)

const pairsOf = (map: Readonly<Record<string, string>> = {}): string[] =>
  Object.entries(map).map(([name, value]) => `${name}=${value}`)

/** Throws `refused` for a setting that the engine cannot apply. */
export function settingFlags({ engine, layout }: LoadedImage, { run }: ProgramInstance, user: ContainerUser): string[] {
  const stopSignal = run.stopSignal ?? layout.stopSignal
  return [
    ...FIXED_FLAGS,
    ...healthcheckFlags(engine, layout),
    // Omit --rm if there is a memory limit, so that the exited container can be inspected for an OOM kill.
    ...(run.resources?.memory === undefined ? ['--rm'] : []),
    // Podman would copy the daemon's proxy settings, passwords included, into the container.
    ...(engine.name === 'podman' ? ['--http-proxy=false'] : []),
    ...flagsFor('cgroup-parent', engine.slice),
    `--stop-timeout=${Math.ceil(run.stopTimeout / 1000)}`,
    ...flagsFor('stop-signal', stopSignal || undefined),
    ...limitFlags(engine, run.resources),
    ...flagsFor('user', run.user),
    ...flagsFor('group-add', run.groupAdd),
    ...flagsFor('workdir', run.workingDir),
    ...flagsFor('label', pairsOf(run.labels)),
    ...(run.init ? ['--init', ...flagsFor('init-path', engine.name === 'podman' ? findInit() : undefined)] : []),
    ...(run.readOnly ? ['--read-only'] : []),
    ...(run.tmpfs ?? []).map(entry => `--tmpfs=${engine.name === 'podman' ? tmpfsForPodman(entry, user) : entry}`),
    ...flagsFor('shm-size', run.ipc === 'host' ? undefined : run.shmSize),
    ...flagsFor('sysctl', pairsOf(run.sysctls)),
    ...ulimitFlags(run.ulimits),
    ...flagsFor('oom-score-adj', run.oomScoreAdj),
    ...hostNameFlags(engine, run),
    ...capabilityFlags(run),
    ...hostAccessFlags(engine, run),
  ]
}

/** Podman has no `uid` or `gid`, but `U` gives the directory to the container's user. */
function tmpfsForPodman(entry: string, user: ContainerUser): string {
  const { target, options } = settings.splitTmpfs(entry)
  const isOwner = (option: string): boolean => /^[ug]id=/.test(option)
  const owners = options.filter(option => isOwner(option) && !option.endsWith('=0'))
  const other = owners.find(option => option !== `uid=${user.uid}` && option !== `gid=${user.gid}`)
  if (other !== undefined)
    throw new FleetError(
      'refused',
      `cannot mount the tmpfs ${target} with ${other}: podman can give it only to the container's user, ${user.uid}:${user.gid}; set "user" to match, or use mode=1777 instead`,
    )
  const kept = options.filter(option => !isOwner(option) && !TMPFS_HINT.test(option))
  // Unlike Docker, podman would fill the directory from the image.
  return `${target}:${['notmpcopyup', ...kept, ...(owners.length > 0 ? ['U'] : [])].join(',')}`
}

const ulimitFlags = (ulimits: RunSettings['ulimits'] = {}): string[] =>
  Object.entries(ulimits).map(([name, limit]) => {
    const { soft, hard } = typeof limit === 'number' ? { soft: limit, hard: limit } : limit
    return `--ulimit=${name}=${soft}:${hard}`
  })

function hostNameFlags(engine: Engine, { hostname, domainname, uts }: RunSettings): string[] {
  if (uts === 'host') return []
  if (engine.name === 'docker') return [...flagsFor('hostname', hostname), ...flagsFor('domainname', domainname)]
  // Podman cannot set a domain name. This way `hostname -f` at least gives the same answer.
  return flagsFor('hostname', [hostname, domainname].filter(Boolean).join('.') || undefined)
}

/**
 * MKNOD is dropped because a device node that a container created in FLEET_DATA would also be usable on the host. On
 * the private network, a raw socket could forge another app's address. Adding either needs the host's consent.
 */
function capabilityFlags({ privileged, capAdd = [], capDrop = [], network, networkMode }: RunSettings): string[] {
  if (privileged) return ['--privileged']
  const added = [...new Set(capAdd.map(settings.capabilityName))]
  const unsafe = network === 'private' && networkMode === undefined ? ['MKNOD', 'NET_RAW'] : ['MKNOD']
  const dropped = new Set([...(added.includes('ALL') ? [] : unsafe), ...capDrop.map(settings.capabilityName)])
  // Docker lets `--cap-add` win, and podman refuses a capability in both lists.
  for (const name of added) dropped.delete(name)
  return [...flagsFor('cap-drop', [...dropped]), ...flagsFor('cap-add', added)]
}

function hostAccessFlags(engine: Engine, run: RunSettings): string[] {
  return [
    // Podman reads only the newer form, with `=`.
    ...(run.securityOpt ?? []).map(option => `--security-opt=${option.replace(/[:=]/, '=')}`),
    ...flagsFor('device', run.devices),
    ...gpuFlags(engine, run.gpus),
    ...flagsFor('runtime', run.runtime),
    ...flagsFor('pid', run.pid),
    ...flagsFor('ipc', run.ipc),
    ...flagsFor('uts', run.uts),
    ...flagsFor('cgroupns', run.cgroup),
    // Rootless podman has no host ids to offer, and may need `--userns` for the volumes.
    ...flagsFor('userns', engine.name === 'podman' && engine.isRootless ? undefined : run.userns),
  ]
}

function gpuFlags(engine: Engine, gpus: RunSettings['gpus']): string[] {
  // Docker reads the value as CSV.
  if (engine.name === 'docker') return flagsFor('gpus', Array.isArray(gpus) ? `"device=${gpus.join(',')}"` : gpus)
  const ids = typeof gpus === 'number' ? [...Array(gpus).keys()] : [gpus ?? []].flat()
  return ids.map(id => `--device=nvidia.com/gpu=${id}`)
}

/**
 * Builds the image and command arguments. A list replaces the image's CMD, as in Compose. A string is run by the shell
 * instead of ENTRYPOINT and CMD. Throws `refused` if that leaves nothing to run.
 */
export function programArguments(
  { engine, name, layout }: LoadedImage,
  { entrypoint, command }: RunSettings,
): string[] {
  if (typeof command === 'string') return ['--entrypoint=/bin/sh', name, '-c', command]
  if (entrypoint === undefined && command?.length !== 0) return [name, ...(command ?? [])]
  // Engines differ on an empty entrypoint or command, so the whole command line is spelled out.
  const start = entrypoint?.join('') === '' ? [] : (entrypoint ?? layout.entrypoint)
  const [program, ...rest] = [...start, ...(command ?? (start.length === 0 ? layout.command : []))]
  if (!program)
    throw new FleetError('refused', 'the container has neither an entrypoint nor a command; set run.command')
  // Podman would take a program whose name is valid JSON for a list.
  return [`--entrypoint=${engine.name === 'podman' ? JSON.stringify([program]) : program}`, name, ...rest]
}
