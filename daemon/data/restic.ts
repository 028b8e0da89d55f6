// The restic commands that fleetd runs. The oldest restic that has them all is 0.14.
import * as z from 'zod'
import { type Digest, FleetError, fields, type Millis } from '../../protocol/index.ts'
import { endingWithDaemon, findProgram, type Program, run, runUnpacker, start } from './programs.ts'

/** A repository, with what restic needs to open it. */
export interface ResticRepository {
  readonly env: Readonly<Record<string, string>>
  readonly flags: readonly string[]
}

const OLDEST_MINOR = 14
const SPARSE_SINCE_MINOR = 15
const MAX_LISTING_BYTES = 64 * 1024 * 1024

/** restic retries this for up to a minute and a half, although a missing file does not come back. */
const MISSING_PACK = /Load\(<data\/.*retrying.*no such file or directory/

const minorVersions = new Map<string, number>()

async function minorVersion(signal: AbortSignal): Promise<number> {
  const path = findProgram('restic')
  const remedy = 'install restic 0.14 or newer, as with "apt install restic" there'
  if (path === undefined) throw new FleetError('refused', `snapshots need restic, which this host lacks; ${remedy}`)
  let minor = minorVersions.get(path) ?? 0
  if (minor === 0)
    await run({ name: 'restic', command: [path, 'version'], signal }, line => {
      const [, major = 0, rest = 0] = /^restic (\d+)\.(\d+)/.exec(line) ?? []
      minor ||= 1000 * Number(major) + Number(rest)
    })
  if (minor < OLDEST_MINOR) throw new FleetError('refused', `this host's restic is too old for snapshots; ${remedy}`)
  minorVersions.set(path, minor)
  return minor
}

/** Throws `refused`, with the remedy, unless this host has a restic that is new enough. */
export const assertRestic = async (signal: AbortSignal): Promise<void> => void (await minorVersion(signal))

export const hasRestic = (signal: AbortSignal): Promise<boolean> =>
  assertRestic(signal).then(
    () => true,
    () => false,
  )

/** `scratch` takes the packs that are being written, which /tmp may be too small for. */
export const localRepository = (path: string, key: Uint8Array, scratch: string): ResticRepository => ({
  env: { RESTIC_REPOSITORY: path, RESTIC_PASSWORD: Buffer.from(key).toString('hex'), TMPDIR: scratch },
  flags: [],
})

/** The variables that name a repository as the source of `init` or `copy`. */
export const asSource = ({ env }: ResticRepository): Record<string, string> => ({
  RESTIC_FROM_REPOSITORY: env.RESTIC_REPOSITORY!,
  RESTIC_FROM_PASSWORD: env.RESTIC_PASSWORD!,
})

function plainCommand({ env, flags }: ResticRepository, args: readonly string[], signal: AbortSignal): Program {
  const command = ['nice', findProgram('restic') ?? 'restic', '--no-cache', ...flags, ...args]
  // A command that is killed would leave its lock behind.
  const fatal = args.includes('--no-lock') ? MISSING_PACK : undefined
  return { name: `restic ${args[0]}`, command, env: { ...env, TZ: 'UTC', RESTIC_PROGRESS_FPS: '2' }, fatal, signal }
}

export function resticCommand(repository: ResticRepository, args: readonly string[], signal: AbortSignal): Program {
  const program = plainCommand(repository, args, signal)
  return { ...program, command: endingWithDaemon(program.command) }
}

export const restic = (repository: ResticRepository, args: readonly string[], signal: AbortSignal): Promise<void> =>
  run(resticCommand(repository, args, signal))

export interface BackupLabels {
  readonly at: Millis
  readonly host: string
  readonly tags: Readonly<Record<string, string | readonly string[]>>
  readonly parent: Digest | undefined
}

export const backupArguments = ({ at, host, tags, parent }: BackupLabels): string[] => [
  'backup',
  '--json',
  `--host=${host}`,
  `--time=${new Date(at).toISOString().slice(0, 23).replace('T', ' ')}`,
  ...Object.entries(tags).flatMap(([name, value]) =>
    [value].flat().map(each => `--tag=${name}=${each.replaceAll(',', '_')}`),
  ),
  parent === undefined ? '--force' : `--parent=${parent}`,
]

const jsonOf = (text: string): unknown => (/^[[{]/.test(text) ? JSON.parse(text) : undefined)

const progressSchema = z.object({ bytes_done: z.number().optional(), total_bytes_processed: z.number().optional() })

/** Reads a line of `restic backup --json`. */
export function bytesBackedUp(line: string): number | undefined {
  const progress = progressSchema.safeParse(jsonOf(line)).data
  return progress?.total_bytes_processed ?? progress?.bytes_done
}

const listedSchema = z.object({
  id: fields.digest,
  time: z.string(),
  hostname: z.string().default(''),
  tags: z.array(z.string()).nullish(),
  /** The id in the repository that it was copied from. */
  original: z.string().nullish(),
})
export type ListedSnapshot = z.infer<typeof listedSchema>

export const tagsOf = ({ tags }: ListedSnapshot, name: string): string[] =>
  (tags ?? []).filter(tag => tag.startsWith(`${name}=`)).map(tag => tag.slice(name.length + 1, name.length + 257))

export const tagOf = (snapshot: ListedSnapshot, name: string): string | null => tagsOf(snapshot, name)[0] ?? null

export async function listSnapshots(repository: ResticRepository, signal: AbortSignal): Promise<ListedSnapshot[]> {
  const { child, ended } = await start(resticCommand(repository, ['snapshots', '--json', '--no-lock'], signal))
  let text = ''
  for await (const piece of child.stdout!.setEncoding('utf8')) {
    text += piece
    if (text.length > MAX_LISTING_BYTES) break
  }
  await ended
  return z.array(listedSchema).parse(jsonOf(text) ?? [])
}

const nodeSchema = z.object({ name: z.string(), type: z.string(), path: z.string(), size: z.number().default(0) })

/**
 * Returns the size of a snapshot's files. Throws `corrupt` if a link shares its name with another entry, since restic
 * could then be made to write through the link.
 */
export async function inspectSnapshot(repository: ResticRepository, id: Digest, signal: AbortSignal): Promise<number> {
  let bytes = 0
  const open: { readonly path: string; readonly isLink: Map<string, boolean> }[] = [{ path: '', isLink: new Map() }]
  await run(resticCommand(repository, ['ls', '--json', '--no-lock', id], signal), line => {
    const node = nodeSchema.safeParse(jsonOf(line)).data
    if (node === undefined) return
    while (open.length > 0 && node.path !== `${open.at(-1)!.path}/${node.name}`) open.pop()
    const [names, isLink] = [open.at(-1)?.isLink, node.type === 'symlink']
    // restic prints the same character for all bytes that are not UTF-8, so two such links may only look alike.
    const clashes = names?.has(node.name) && names.get(node.name) !== isLink
    if (names === undefined || clashes || node.name.includes('/'))
      throw new FleetError('corrupt', `the snapshot is malformed at ${JSON.stringify(node.path.slice(0, 256))}`)
    names.set(node.name, isLink)
    if (node.type === 'dir') open.push({ path: node.path, isLink: new Map() })
    bytes += node.size
  })
  return bytes
}

/** Unpacks a snapshot into `target`, which is below `work`. */
export async function restoreSnapshot(
  repository: ResticRepository,
  id: Digest,
  { target, work, signal }: { readonly target: string; readonly work: string; readonly signal: AbortSignal },
): Promise<void> {
  const sparse = (await minorVersion(signal)) >= SPARSE_SINCE_MINOR ? ['--sparse'] : []
  await runUnpacker(
    plainCommand(repository, ['restore', '--no-lock', ...sparse, `--target=${target}`, id], signal),
    work,
  )
}
