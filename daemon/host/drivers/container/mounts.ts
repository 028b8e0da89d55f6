import { closeSync, futimesSync, openSync } from 'node:fs'
import { lstat, mkdir, realpath, stat } from 'node:fs/promises'
import { join, posix } from 'node:path'
import { FleetError, settings } from '../../../../protocol/index.ts'
import { erase, openBeneath, type PathHandle } from '../../../../rollout/index.ts'
import { projectFileTime } from '../data/disk.ts'
import type { StackData } from '../data/stack-data.ts'
import { makeDirectory } from '../slots/permissions.ts'
import type { Workload } from '../workload.ts'
import { type Access, setMode } from './access.ts'
import { canPinVolumes, type VolumePins } from './volume-pins.ts'

/** The subdirectory of FLEET_DATA, or of a stack's directory, that holds named volumes. */
export const VOLUMES = 'volumes'

const TIME_ZONE_FILES = ['/etc/localtime', '/etc/timezone']

export interface SharedVolume {
  readonly stack: string
  readonly name: string
  readonly data: StackData
}

/**
 * A container mount. For kind `data`, `source` is relative to FLEET_DATA, or to the stack's directory if the volume is
 * `shared`. It is absolute for `host`, for `daemon`, a directory that fleetd provides, and for a `file` that has been
 * written. Otherwise it is empty.
 */
export interface Mount {
  readonly kind: 'data' | 'host' | 'daemon' | 'file' | 'scratch' | 'anonymous' | 'tmpfs'
  readonly source: string
  readonly target: string
  readonly options: readonly string[]
  /** Whether a new named volume gets the image's files. */
  readonly isFilled?: boolean
  /** Whether a path of the host is created if it is missing. */
  readonly isCreated?: boolean
  readonly shared?: SharedVolume
  /** The entry of `run.files` that provides the content. */
  readonly file?: settings.MountedFile
}

export const clean = (path: string): string => posix.join('/', path).replace(/(.)\/$/, '$1')

export const isWithin = (path: string, directory: string): boolean => `${path}/`.startsWith(posix.join(directory, '/'))

/** The named volume that a mount is, or is a part of. */
export function volumeNameOf({ kind, source }: Mount): string | undefined {
  const [, directory, name] = source.split('/')
  return kind === 'data' && directory === VOLUMES ? name : undefined
}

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
    ...(run.files ?? []).map(fileMountOf),
    ...(run.tmpfs ?? []).map(
      (each): Mount => ({ kind: 'tmpfs', source: '', target: clean(each.split(':')[0]!), options: [] }),
    ),
  ]
  const targets = new Set<string>()
  for (const { kind, source, target, options } of mounts) {
    if (target.includes(':')) throw new FleetError('refused', `cannot mount ${target}; use a path without a colon`)
    if (targets.has(target))
      throw new FleetError(
        'refused',
        `${target} is mounted twice in the container; list it only once in "volumes", "files", "tmpfs" and "writable"`,
      )
    targets.add(target)
    const isHarmless = TIME_ZONE_FILES.includes(source) && options.includes('ro')
    if (kind === 'host' && !isHarmless && fromRelease && releaseUsers?.includes('root') !== true)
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
  const options = rest.options.filter(option => /^(ro|z|Z)$/.test(option))
  const mount = { target: clean(rest.target), options, isFilled: !rest.options.includes('nocopy') }
  if (source === undefined) return { ...mount, kind: 'anonymous', source: '' }
  const path = source.startsWith('/') ? clean(source) : posix.join(data, source.startsWith('.') ? '' : VOLUMES, source)
  return `${path}/`.startsWith(`${data}/`)
    ? { ...mount, kind: 'data', source: clean(path).slice(data.length) }
    : { ...mount, kind: 'host', source: path, isCreated: rest.options.includes('create') }
}

function fileMountOf(file: settings.MountedFile): Mount {
  const target = clean(settings.targetOf(file))
  if (file.volume === undefined) return { kind: 'file', source: '', target, options: ['ro'], file }
  return { kind: 'data', source: `/${VOLUMES}/${file.volume}`, target, options: file.readOnly ? ['ro'] : [], file }
}

interface MountPlaces {
  /** The real path of FLEET_DATA. */
  readonly data: string
  /** A directory that only the daemon can enter, for `writable` paths. */
  readonly scratch: string
  readonly pins: VolumePins
  /** Whether no other container of the app may be running. One that is root can change anything in FLEET_DATA. */
  readonly isAlone: boolean
}

/** Throws `refused` if a host path is missing, or if a volume's path contains a symlink. Changes nothing. */
export async function checkSources(mounts: readonly Mount[], data: string): Promise<void> {
  for (const mount of mounts) {
    const { kind, source, shared } = mount
    if (kind === 'host' && mount.isCreated !== true && settings.variablesIn(source).length === 0)
      await lstat(source).catch((error: NodeJS.ErrnoException) => {
        if (error.code === 'ENOENT')
          throw new FleetError(
            'refused',
            `cannot mount ${source}: the path does not exist on this host; ${source.endsWith('.sock') ? 'install the program that listens there' : 'create it'}`,
          )
      })
    for (const path of kind === 'data' ? stepsTo(shared?.data.path ?? data, source) : [])
      if ((await lstat(path).catch(() => undefined))?.isSymbolicLink())
        throw new FleetError('refused', `cannot mount through the symbolic link ${path}; replace it with a directory`)
    if (isInsideShared(mount) && !canPinVolumes())
      throw new FleetError(
        'refused',
        `cannot mount a part of the shared volume ${shared!.name}: another app could replace it with a link, and this fleetd cannot make the mounts that prevent that; mount the whole volume`,
      )
  }
}

const isInsideShared = ({ shared, source }: Mount): boolean =>
  shared !== undefined && source !== `/${VOLUMES}/${shared.name}`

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
  for (const [position, mount] of mounts.entries()) {
    const { kind, source, target, options } = mount
    let path = source
    if (kind === 'data') path = await prepareVolume(`${position}`, mount, places, access)
    if (kind === 'scratch') path = await prepareScratch(`${position}`, places.scratch)
    // `z` lets the container use our directories under SELinux, and does nothing elsewhere.
    const all = kind === 'host' ? options : [...options.filter(option => option === 'ro'), 'z']
    const volume = kind === 'anonymous' ? target : [path, target, all.join(',')].filter(Boolean).join(':')
    if (kind !== 'tmpfs') flags.push(`--volume=${volume}`)
  }
  for (const mount of mounts) await createMountPoint(mount, mounts, places.data, access)
  return flags
}

/** Returns a real path that no app can redirect, and the mount's path below it. */
const locate = async ({ kind, source, shared }: Mount, data: string): Promise<[root: string, path: string]> =>
  kind === 'data' ? [shared === undefined ? data : await realpath(shared.data.path), source] : [source, '']

/**
 * Creates the place of a mount that is inside another. Docker cannot do so in a read-only one, and in a volume the empty
 * file that an engine leaves would count as data.
 */
async function createMountPoint(mount: Mount, all: readonly Mount[], data: string, { owner }: Access): Promise<void> {
  const [outer] = all
    .filter(each => each !== mount && isWithin(mount.target, each.target))
    .sort((a, b) => b.target.length - a.target.length)
  if (outer === undefined || outer.source === '' || (outer.kind !== 'file' && outer.kind !== 'data')) return
  const isFile = (await stat(join(...(await locate(mount, data)))).catch(() => undefined))?.isDirectory() === false
  const [root, path] = await locate(outer, data)
  const { dir, base } = posix.parse(posix.join(path, posix.relative(outer.target, mount.target)))
  try {
    openOrCreate(root, dir, 0o755, owner)?.use(parent => {
      if (!isFile) return makeDirectory(parent, base, 0o755, owner)
      const file = openSync(parent.entry(base), 'wx', 0o644)
      futimesSync(file, projectFileTime(), projectFileTime())
      closeSync(file)
    })
  } catch {
    // It exists, or is behind a link that only the engine can follow safely. The engine reports any other fault.
  }
}

/** Creates a volume's directory, and returns the path to mount. An app cannot redirect that path with a symlink. */
async function prepareVolume(name: string, mount: Mount, places: MountPlaces, access: Access): Promise<string> {
  const [root, source] = await locate(mount, places.data)
  const path = join(root, source)
  const volume = openOrCreate(root, source, (access.mode ?? 0o755) & 0o777, access.owner)
  try {
    if (volume === undefined || volume.info.isSymbolicLink()) throw notADirectory(path)
    // Reset the mode, because an earlier container that ran as root may have restricted it.
    if (access.mode !== undefined && volume.info.isDirectory() && volume.info.uid === process.geteuid?.())
      await setMode(volume.path, access.mode)
    const parents = [root, ...stepsTo(root, source)].slice(0, -1)
    const isExposed = mount.shared === undefined ? !places.isAlone && source !== '' : isInsideShared(mount)
    const isSafe = !isExposed && (await onlyRootChanges(parents))
    return isSafe || !canPinVolumes() ? path : await places.pins.add(name, path, volume)
  } finally {
    volume?.close()
  }
}

export const notADirectory = (path: string): FleetError =>
  new FleetError(
    'refused',
    `cannot mount ${path}: part of the path is a file or a symbolic link; replace that part with a directory`,
  )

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
