// Makes the project's files in `run.files` part of a release. None of this needs the container image or a daemon.
import { realpath, stat } from 'node:fs/promises'
import { dirname, posix, relative, resolve } from 'node:path'
import { type Digest, FleetError, type Manifest, settings } from '../../../protocol/index.ts'
import { cannotRead, type PathSelection } from '../../../protocol/tree/index.ts'
import type { Context } from '../../context.ts'
import { deploySelection } from '../../images/build/deploy-selection.ts'
import { type Measured, withBlobs } from '../../images/build/index.ts'
import { cachedListing, type Listing, type PackedSource, packSource } from '../../images/build/mounted-source.ts'
import { fleetKeys } from '../../trust/authority.ts'
import { warn } from '../deploy/preflight.ts'
import type { DeployFile } from './file.ts'
import { DEPLOY_SCHEMA } from './schema-name.ts'
import { patternFor } from './source.ts'

/** Python's bytecode is valid only with the times of its sources, which a release does not keep. */
const ALWAYS_EXCLUDED = [DEPLOY_SCHEMA, '__pycache__/']

export interface MountedSource extends PackedSource {
  /** The path in the project, relative to the deploy file. */
  readonly source: string
  readonly target: string
}

export type ResolvedFile = DeployFile & { readonly mounted: readonly MountedSource[] }

/** Reads and hashes each `source` of `run.files`. In the result, `written` changes if and only if their content does. */
export async function withFiles(context: Context, file: DeployFile): Promise<ResolvedFile> {
  const { files: _, ...written } = file.written
  const files: settings.MountedFile[] = []
  const mounted: MountedSource[] = []
  for (const [at, { exclude, include, ...entry }] of (file.run.files ?? []).entries()) {
    const packed = entry.source === undefined ? undefined : await readMounted(context, file, at)
    if (packed !== undefined) mounted.push(packed)
    files.push({ ...entry, ...(packed && { source: packed.source, digest: packed.digest }) })
  }
  return { ...file, written: files.length === 0 ? written : { ...written, files }, mounted }
}

async function readMounted(context: Context, file: DeployFile, at: number): Promise<MountedSource> {
  const entry = file.run.files![at]!
  const place = file.placeOf('run', 'files', String(at))
  const location = resolve(dirname(file.path), entry.source!)
  const info = await stat(location, { bigint: true }).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw cannotRead(location, error)
  })
  if (info === undefined || !(info.isFile() || info.isDirectory()))
    throw new FleetError(
      'bad-input',
      `${place}: cannot mount ${entry.source}: there is no file or directory ${location}; correct the path, or list a volume under run.volumes`,
    )
  const itself = relative(await realpath(location), await realpath(file.path))
  const exclude = [...ALWAYS_EXCLUDED, ...patternFor(itself), ...(entry.exclude ?? [])]
  const { select, isWanted, notices } = deploySelection(exclude, entry.include ?? [])
  const rules = { select: withoutCovered(select, file, entry), isWanted, isFleetKey: fleetKeys(context) }
  const packed = await packSource(context, location, info, rules)
  const source = relative(dirname(file.path), location) || '.'
  for (const warning of [...notices(), ...packed.part.tree.warnings]) warn(context, `${place}: ${source}: ${warning}`)
  return { ...packed, source, target: settings.targetOf(entry) }
}

/** Leaves out what other mounts hide, such as node_modules. In a volume, another app may still see those files. */
function withoutCovered(select: PathSelection, { run }: DeployFile, entry: settings.WrittenFile): PathSelection {
  if (entry.volume !== undefined) return select
  const covered = new Set(settings.mountTargetsOf(run).map(target => posix.relative(entry.target!, target)))
  return (path, isDirectory) => (covered.has(path) ? 'skip' : select(path, isDirectory))
}

/** Adds a deploy file's mounted sources to its container image, which several deploy files may have in common. */
export const addFiles = (image: Measured, { mounted }: ResolvedFile): Measured =>
  mounted.length === 0 ? image : withBlobs(image, mounted)

/** The digests of a release's blobs, without those of its mounted sources. */
export function imageBlobsOf(manifest: Manifest): Digest[] {
  const mounted = settings.sourcesOf(manifest.release?.run).map(({ digest }) => digest)
  return (manifest.blobs ?? []).flatMap(([digest]) => (mounted.includes(digest) ? [] : digest))
}

export interface FileChange {
  readonly change: 'added' | 'changed' | 'removed'
  /** The path in the project. */
  readonly path: string
  /** The target of the mount that the path belongs to. */
  readonly target: string
}

/** Compares the mounted sources with a release's: by path if this computer has packed those too, and else by mount. */
export async function changedFiles(
  context: Context,
  { mounted }: Pick<ResolvedFile, 'mounted'>,
  running: Manifest | undefined,
): Promise<FileChange[]> {
  const before = new Map(settings.sourcesOf(running?.release?.run).map(each => [each.target, each]))
  const changes: FileChange[][] = []
  for (const { source, target, digest, listing } of mounted) {
    const old = before.get(target)
    before.delete(target)
    if (old?.digest === digest) continue
    const oldListing = old && (await cachedListing(context, old.digest))
    const paths = oldListing === undefined ? [] : differences(oldListing, listing)
    if (paths.length === 0) paths.push(['', old === undefined ? 'added' : 'changed'])
    changes.push(paths.map(([path, change]) => ({ change, path: posix.join(source, path), target })))
  }
  const removed = [...before.values()].map(({ source, target }) => ({
    change: 'removed' as const,
    path: source,
    target,
  }))
  return [...changes.flat(), ...removed]
}

function differences(before: Listing, after: Listing): [path: string, change: FileChange['change']][] {
  const [from, to] = [new Map(before), new Map(after)]
  return [...new Set([...from.keys(), ...to.keys()])]
    .filter(path => from.get(path) !== to.get(path))
    .sort()
    .map(path => [path, !from.has(path) ? 'added' : to.has(path) ? 'changed' : 'removed'])
}

const MAX_LISTED_CHANGES = 20
const SIGNS = { added: '+', changed: '~', removed: '-' } as const

export const describeFileChange = ({ change, path, target }: FileChange): string =>
  `${SIGNS[change]} ${path} (mounted at ${target})`

export const fileChangeLines = (changes: readonly FileChange[]): string[] => [
  ...changes.slice(0, MAX_LISTED_CHANGES).map(describeFileChange),
  ...(changes.length > MAX_LISTED_CHANGES ? [`and ${changes.length - MAX_LISTED_CHANGES} more`] : []),
]
