import { lstat, mkdir } from 'node:fs/promises'
import { join, posix } from 'node:path'
import { FleetError, settings } from '../../../../protocol/index.ts'
import { erase, openBeneath, type PathHandle } from '../../../../rollout/index.ts'
import { makeDirectory } from '../slots/permissions.ts'
import type { Workload } from '../workload.ts'
import { type Access, setMode } from './access.ts'
import { canPinVolumes, type VolumePins } from './volume-pins.ts'

/** The subdirectory of FLEET_DATA that holds named volumes. */
const VOLUMES = 'volumes'

/**
 * A container mount. `source` is relative to FLEET_DATA for kind `data`. It is absolute for `host` and for `daemon`, a
 * directory that fleetd provides. Otherwise it is empty.
 */
export interface Mount {
  readonly kind: 'data' | 'host' | 'daemon' | 'scratch' | 'anonymous'
  readonly source: string
  readonly target: string
  readonly options: readonly string[]
}

export const clean = (path: string): string => posix.join('/', path).replace(/(.)\/$/, '$1')

/** Lists the container's mounts, including FLEET_DATA. Throws `refused` for a mount that this host does not allow. */
export function planMounts(
  { run, fromRelease }: Pick<Workload, 'run' | 'fromRelease'>,
  data: string,
  releaseUsers: readonly string[] | undefined,
): Mount[] {
  const mounts: Mount[] = [
    { kind: 'data', source: '', target: clean(data), options: [] },
    ...run.volumes.map(volume => mountOf(volume, clean(data))),
    ...run.writable.map((path): Mount => ({ kind: 'scratch', source: '', target: clean(path), options: [] })),
  ]
  const targets = new Set<string>()
  for (const { kind, source, target } of mounts) {
    if (target.includes(':')) throw new FleetError('refused', `cannot mount ${target}; use a path without a colon`)
    if (targets.has(target))
      throw new FleetError(
        'refused',
        `${target} is mounted twice in the container; list it only once in "volumes" and "writable"`,
      )
    targets.add(target)
    if (kind === 'host' && fromRelease && releaseUsers?.includes('root') !== true)
      throw new FleetError(
        'refused',
        `this host does not let releases mount the host path ${source}; ` +
          'use a named volume, or add root to releaseUsers on the host',
      )
  }
  return mounts
}

/** Whether a volume is a path of the host, or could become one when the rest of its variables are expanded. */
export const mayBeHostPath = (volume: string, data: string): boolean =>
  settings.splitVolume(volume).source?.includes('$') === true || mountOf(volume, clean(data)).kind === 'host'

function mountOf(volume: string, data: string): Mount {
  const problem = settings.volumeProblem(volume)
  if (problem !== undefined)
    throw new FleetError('refused', `cannot mount volume ${JSON.stringify(volume)} on this host: ${problem}`)
  const { source, ...rest } = settings.splitVolume(volume)
  const mount = { target: clean(rest.target), options: rest.options.filter(option => /^(ro|z|Z)$/.test(option)) }
  if (source === undefined) return { ...mount, kind: 'anonymous', source: '' }
  const path = source.startsWith('/') ? clean(source) : posix.join(data, source.startsWith('.') ? '' : VOLUMES, source)
  return `${path}/`.startsWith(`${data}/`)
    ? { ...mount, kind: 'data', source: path.slice(data.length) }
    : { ...mount, kind: 'host', source: path }
}

interface MountPlaces {
  /** The real path of FLEET_DATA. */
  readonly data: string
  /** A directory that only the daemon can enter, for `writable` paths. */
  readonly scratch: string
  readonly pins: VolumePins
}

/** Throws `refused` if a host path is missing, or if a volume's path contains a symlink. Changes nothing. */
export async function checkSources(mounts: readonly Mount[], data: string): Promise<void> {
  for (const { kind, source } of mounts) {
    if (kind === 'host' && settings.variablesIn(source).length === 0)
      await lstat(source).catch((error: NodeJS.ErrnoException) => {
        if (error.code === 'ENOENT')
          throw new FleetError('refused', `cannot mount ${source}: the path does not exist on this host; create it`)
      })
    for (const path of kind === 'data' ? stepsTo(data, source) : [])
      if ((await lstat(path).catch(() => undefined))?.isSymbolicLink())
        throw new FleetError('refused', `cannot mount through the symbolic link ${path}; replace it with a directory`)
  }
}

const stepsTo = (data: string, source: string): string[] =>
  source
    .split('/')
    .filter(Boolean)
    .map((_, depth, parts) => join(data, ...parts.slice(0, depth + 1)))

/**
 * Creates the directories to mount, and returns the engine's mount flags. Must not be called while a running container
 * uses `places.scratch`.
 */
export async function prepareMounts(mounts: readonly Mount[], places: MountPlaces, access: Access): Promise<string[]> {
  await checkSources(mounts, places.data)
  await clearScratch(places.scratch)
  await places.pins.release()
  const flags: string[] = []
  for (const [position, { kind, source, target, options }] of mounts.entries()) {
    let path = source
    if (kind === 'data') path = await prepareVolume(`${position}`, source, places, access)
    if (kind === 'scratch') path = await prepareScratch(`${position}`, places.scratch)
    // `z` lets the container use our directories under SELinux, and does nothing elsewhere.
    const all = kind === 'host' ? options : [...options.filter(option => option === 'ro'), 'z']
    flags.push(`--volume=${kind === 'anonymous' ? target : [path, target, all.join(',')].filter(Boolean).join(':')}`)
  }
  return flags
}

/** Creates a volume's directory, and returns the path to mount. An app cannot redirect that path with a symlink. */
async function prepareVolume(
  name: string,
  source: string,
  { data, pins }: MountPlaces,
  access: Access,
): Promise<string> {
  const path = join(data, source)
  const volume = openOrCreate(data, source, (access.mode ?? 0o755) & 0o777, access.owner)
  try {
    if (volume === undefined || volume.info.isSymbolicLink())
      throw new FleetError(
        'refused',
        `cannot mount ${path}: part of the path is a file or a symbolic link; replace that part with a directory`,
      )
    // Reset the mode, because an earlier container that ran as root may have restricted it.
    if (access.mode !== undefined && volume.info.isDirectory() && volume.info.uid === process.geteuid?.())
      await setMode(volume.path, access.mode)
    const parents = [data, ...stepsTo(data, source)].slice(0, -1)
    return (await onlyRootChanges(parents)) || !canPinVolumes() ? path : await pins.add(name, path, volume)
  } finally {
    volume?.close()
  }
}

/**
 * True if only root can write to these directories. The caller must list parents before their children, so that no
 * other user can swap a directory after it has been checked.
 */
async function onlyRootChanges(directories: readonly string[]): Promise<boolean> {
  for (const directory of directories) {
    const { uid, mode } = await lstat(directory)
    if (uid !== 0 || (mode & 0o022) !== 0) return false
  }
  return true
}

async function prepareScratch(name: string, scratch: string): Promise<string> {
  await mkdir(scratch, { recursive: true })
  openOrCreate(scratch, name, 0o1777)?.close()
  return join(scratch, name)
}

/** Deletes the scratch directory, best effort. Files owned by another user may remain for the next container. */
export async function clearScratch(scratch: string): Promise<void> {
  await erase(scratch).catch(() => undefined)
}

export const openOrCreate = (
  root: string,
  path: string,
  mode: number,
  owner?: Access['owner'],
): PathHandle | undefined => openBeneath(root, path, (parent, name) => makeDirectory(parent, name, mode, owner))
