// Keeps the VOLUMEs of an image that the run settings do not name. An engine would delete them with the container.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, renameSync } from 'node:fs'
import { join, posix } from 'node:path'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import tar from 'tar-stream'
import { FleetError, sha256 } from '../../../../protocol/index.ts'
import { openBeneath } from '../../../../rollout/index.ts'
import { environmentWith } from '../../../base/environment.ts'
import { contentsOf, eraseEntry } from '../data/disk.ts'
import type { Access } from './access.ts'
import { call, type Engine, removeContainer } from './engine.ts'
import { clean, isWithin, type Mount, notADirectory, openOrCreate } from './mounts.ts'
import type { ContainerUser } from './user.ts'

/** The subdirectory of FLEET_DATA that holds these volumes. */
const DIRECTORY = 'image-volumes'
/** Where the temporary container has the directory with the volumes. */
const DATA_MOUNT = '/.fleetd-data'
const COPY_TIMEOUT_MS = 3_600_000
const MAX_VOLUMES = 64
const MAX_LINKS = 8
/** Podman opens /dev/stdout, which fails for the socket that Node gives a child. */
const THROUGH_PIPE = '{ "$@" || kill $$; } | cat'

/** The hash tells /a/b from /a-b. */
const nameOf = (target: string): string =>
  [...(target.slice(-100).match(/[A-Za-z0-9]+/g) ?? []), sha256(Buffer.from(target)).slice(0, 8)].join('-')

const sourceOf = (target: string): string => `/${DIRECTORY}/${nameOf(target)}`

/** Returns a mount for each of an image's `volumes` that is not the target of one of `mounts`. */
export function imageMounts(volumes: readonly string[], mounts: readonly Mount[]): Mount[] {
  const targets = [...new Set(volumes.map(clean))].filter(path => !mounts.some(({ target }) => target === path))
  if (targets.length > MAX_VOLUMES)
    throw new FleetError('refused', `the container image has more than ${MAX_VOLUMES} VOLUMEs; build it with fewer`)
  // `VOLUME ./db:/db` is a common mistake. No program uses such a path, and no flag can mount it.
  return targets
    .filter(target => target !== '/' && !target.includes(':'))
    .map(target => ({ kind: 'data', source: sourceOf(target), target, options: [] }))
}

/** Throws `refused` if a new volume would take the place of the data that was kept for the same path. */
export async function assertNoDataHidden(mounts: readonly Mount[], data: string): Promise<void> {
  for (const { kind, source, target, shared } of mounts) {
    const kept = join(data, sourceOf(target))
    const exists = [data, shared?.data.path ?? data].some(root => existsSync(join(root, source)))
    if (kind !== 'data' || exists || (await contentsOf(kept)) === 'none') continue
    throw new FleetError(
      'refused',
      `the volume for ${target} is empty, and the app's data is in ${kept}; ` +
        `list the volume as ".${sourceOf(target)}:${target}", or move that directory away to start without the data`,
    )
  }
}

export interface VolumeHost {
  readonly engine: Engine
  readonly image: string
  /** A name for a temporary container, which is never started. */
  readonly scratch: string
  /** The real path of FLEET_DATA, or of the directory with a stack's volumes. */
  readonly data: string
  readonly access: Access
  /** Owns a volume whose path is not in the image. The default is root. */
  readonly user?: ContainerUser
  /** Whether that user owns the volume's own directory in any case. */
  readonly isForUser?: boolean
}

/** A directory of the tar archive that a command prints. */
export interface VolumeContent {
  readonly command: readonly string[]
  readonly directory: string
  readonly change?: (header: tar.Header) => tar.Header
}

/** Creates the volume for the image's VOLUME `target` unless it exists, by default from the image's files at that path. */
export async function fillVolume(host: VolumeHost, target: string, content?: VolumeContent): Promise<void> {
  if (openBeneath(host.data, sourceOf(target))?.use(() => true)) return
  await createVolume(host, sourceOf(target), content ?? target)
}

/** Creates the directory `path` below `host.data` in one step. `from` is a directory of the image, or other content. */
export async function createVolume(host: VolumeHost, path: string, from: string | VolumeContent): Promise<void> {
  const { dir, base } = posix.parse(path)
  const partial = `.${base.slice(0, 200)}.partial`
  const parent = openOrCreate(host.data, dir, 0o755, host.access.owner)
  try {
    if (parent?.info.isDirectory() !== true) throw notADirectory(join(host.data, path))
    // A daemon that is not root may be unable to delete what a crash has left. The copy then overwrites that.
    await eraseEntry(parent, partial).catch(() => undefined)
    await copyFromImage(host, from, posix.join(dir, partial))
    renameSync(parent.entry(partial), parent.entry(base))
  } finally {
    parent?.close()
  }
}

/**
 * Copies a directory to `path` below `host.data`. The engine writes the files, because it keeps their owners under any
 * id mapping, and follows no link out of the container.
 */
export async function copyFromImage(host: VolumeHost, from: string | VolumeContent, path: string): Promise<void> {
  const { engine, image, scratch, data, access } = host
  const flags = ['--pull=never', '--network=none', '--entrypoint=/none', `--volume=${data}:${DATA_MOUNT}:z`]
  // Docker locks a container while it copies into it, so the files come from a second one.
  const source = `${scratch}-source`
  const names = typeof from === 'string' ? [scratch, source] : [scratch]
  try {
    for (const name of names) {
      await removeContainer(engine, name, 0)
      await call(engine, ['create', `--name=${name}`, ...flags, ...access.flags, image], { timeoutMs: COPY_TIMEOUT_MS })
    }
    // Not `cp`, which under podman gives every file to the container's user.
    await copyIn(
      host,
      typeof from === 'string' ? { command: [engine.name, 'export', source], directory: from } : from,
      path,
    )
  } finally {
    for (const name of names) await removeContainer(engine, name, 0)
  }
}

async function copyIn(
  { engine, scratch, user, isForUser }: VolumeHost,
  content: VolumeContent,
  path: string,
): Promise<void> {
  const { dir, base: name } = posix.parse(path)
  const pack = tar.pack()
  pack.entry({ name, type: 'directory', mode: 0o755, ...user })
  const fill = async (): Promise<void> => {
    let directory: string | undefined = content.directory
    for (let links = 0; directory !== undefined && links <= MAX_LINKS; links++)
      directory = await repack({ ...content, directory }, pack, name, isForUser ? user : undefined)
    pack.finalize()
  }
  const keepOwners = engine.name === 'podman' ? ['--archive=false'] : []
  const options = { stdin: Readable.from(pack, { objectMode: false }), timeoutMs: COPY_TIMEOUT_MS }
  try {
    await Promise.all([
      fill(),
      call(engine, ['cp', ...keepOwners, '-', `${scratch}:${posix.join(DATA_MOUNT, dir)}`], options),
    ])
  } finally {
    pack.destroy()
  }
}

/** Adds a directory to `pack` under `name`. If its path leads through a link, returns the path to try instead. */
async function repack(
  content: VolumeContent,
  pack: tar.Pack,
  name: string,
  owner?: ContainerUser,
): Promise<string | undefined> {
  const { command, directory, change = header => header } = content
  const options = { cwd: '/', env: environmentWith({}), timeout: COPY_TIMEOUT_MS }
  const child = spawn('/bin/sh', ['-c', THROUGH_PIPE, 'sh', ...command], {
    ...options,
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  const exited = Promise.all([once(child, 'close'), text(child.stderr)]).then(([[code], said]) => {
    if (code !== 0)
      throw new FleetError('unavailable', `cannot read the files for a volume: ${said.trim().slice(-500)}`)
  })
  let linked: string | undefined
  const copy = async (): Promise<void> => {
    for await (const entry of child.stdout.pipe(tar.extract())) {
      const { type, linkname } = entry.header
      const path = clean(entry.header.name)
      if (type === 'symlink' && isWithin(directory, path))
        linked = posix.resolve(path, '..', linkname!, posix.relative(path, directory))
      const header = linked === undefined ? moved(change(entry.header), directory, name) : undefined
      if (header?.type === 'file') await pipeline(entry, pack.entry(header) as NodeJS.WritableStream)
      else {
        if (header !== undefined) pack.entry(header.name === name ? { ...header, ...owner } : header)
        entry.resume()
      }
    }
  }
  await Promise.all([copy(), exited]).finally(() => child.stdout.destroy())
  return linked
}

/** Moves an entry from the directory `from` to `to`. Drops the entries of other directories, and devices. */
function moved(header: tar.Header, from: string, to: string): Parameters<tar.Pack['entry']>[0] | undefined {
  const { type, size, mode, uid, gid, mtime, linkname } = header
  const move = (path: string): string => posix.join(to, posix.relative(from, clean(path)))
  if (!isWithin(clean(header.name), from) || type?.endsWith('-device')) return undefined
  // The files are on the host's disk, so none may be setuid or setgid.
  const entry = {
    type,
    size,
    uid,
    gid,
    mtime,
    name: move(header.name),
    mode: type === 'directory' ? mode : mode & 0o777,
  }
  if (type !== 'link') return { ...entry, linkname }
  return isWithin(clean(linkname!), from)
    ? { ...entry, linkname: move(linkname!) }
    : { ...entry, type: 'symlink', linkname: clean(linkname!) }
}
