// A restic repository outside the fleet, which gets a copy of each snapshot. Several apps and hosts may share one.
import { randomUUID } from 'node:crypto'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import {
  type Catalog,
  type Digest,
  FleetError,
  isReachable,
  LIMITS,
  type Millis,
  type OffsiteSnapshot,
  secretArguments,
  settings,
  splitSecretName,
  storedSecretName,
  toFleetError,
} from '../../protocol/index.ts'
import { exclusively } from '../base/serial-queue.ts'
import { pause } from '../base/time-limit.ts'
import { makeDirectory } from './capture.ts'
import type { DataContext } from './context.ts'
import type { DataSet } from './data-set.ts'
import type { Owner } from './repositories/owner.ts'
import type { Repository } from './repositories/repository.ts'
import {
  asSource,
  type ListedSnapshot,
  listSnapshots,
  localRepository,
  type ResticRepository,
  restic,
  tagOf,
  tagsOf,
} from './restic.ts'

const FROM_DAEMON = /^(https?_proxy|no_proxy|ssl_cert_(file|dir)|home)$/i
/** Two hosts that create a repository at once damage it, so each waits this much longer than the one before. */
const TURN_MS = 10_000
const IS_MISSING = /Is there a repository at|repository does not exist|unable to open config file/

/** Throws `refused` for a repository that restic would reach with the host's own rights, unless the host allows that. */
export function assertMayReach(
  { host, coDeployed }: Pick<DataContext, 'host' | 'coDeployed'>,
  app: string,
  address: string,
): void {
  if (!settings.usesHost(address)) return
  const remedy = 'use a repository that is reached over the network, such as s3: or rest:'
  if (host.releaseUsers?.includes('root') !== true)
    throw new FleetError(
      'refused',
      `${address} needs the host's own files or keys; add root to releaseUsers on the host, or ${remedy}`,
    )
  if (coDeployed(app, undefined) !== undefined)
    throw new FleetError(
      'refused',
      `${address} needs the host's own files or keys, and a deployer key may deploy ${app}; ${remedy}`,
    )
}

/** Where a repository is, and the stored names of its secrets by restic's variables. */
export interface OffsiteAddress {
  readonly repository: string
  readonly secrets: Readonly<Record<string, string>>
  readonly isOwn: boolean
}

/** `given` is null for the app's own repository. Another one is opened with the group's secrets of the usual names. */
export function offsiteAddress(
  context: DataContext,
  { lead, settings: data, stack }: DataSet,
  given: string | null,
): OffsiteAddress {
  const own = data?.offsite
  const repository = given ?? own?.repository
  if (repository === undefined)
    throw new FleetError('not-found', `${lead.name} has no data.offsite; name a restic repository with --from`)
  assertMayReach(context, lead.name, repository)
  const isOwn = repository === own?.repository
  const storedName = (name: string): string => {
    const ofStack = storedSecretName(name, stack)
    if (!isOwn) return context.secrets.stored(ofStack) === undefined ? name : ofStack
    return Object.keys(lead.workload.secrets).find(stored => splitSecretName(stored).name === name) ?? name
  }
  const names = isOwn ? settings.offsiteSecretsOf(own) : settings.usualSecretsOf(repository)
  return {
    repository,
    isOwn,
    secrets: Object.fromEntries(Object.entries(names).map(([key, name]) => [key, storedName(name)])),
  }
}

async function credentialsOf(
  context: DataContext,
  { lead }: DataSet,
  address: OffsiteAddress,
  signal: AbortSignal,
): Promise<Record<string, string>> {
  const pinned = address.isOwn ? await context.secrets.resolve(lead.workload.secrets, signal) : {}
  const secretOf = (stored: string): string => {
    const value = address.isOwn ? pinned[stored] : context.secrets.stored(stored)
    if (value !== undefined) return value
    const command = `fleetctl secret set ${secretArguments(stored, context.node.labels().group)}`
    throw new FleetError(
      'not-found',
      `${context.hostName} lacks the secret ${splitSecretName(stored).name} for ${address.repository}; run "${command}"`,
    )
  }
  return Object.fromEntries(Object.entries(address.secrets).map(([key, stored]) => [key, secretOf(stored)]))
}

/** restic takes these from its variables only since 0.16.1. */
function withLogin(
  repository: string,
  { RESTIC_REST_USERNAME: user, RESTIC_REST_PASSWORD: password = '' }: Record<string, string>,
): string {
  const login = user === undefined ? '' : `${encodeURIComponent(user)}:${encodeURIComponent(password)}@`
  return repository.replace(/^rest:https?:\/\//, start => start + login)
}

/** Other kinds of Google's credentials can name files of the host, and commands. */
function assertServiceAccount(text: string): void {
  try {
    if (JSON.parse(text).type === 'service_account') return
  } catch {
    // Reported below.
  }
  throw new FleetError(
    'refused',
    "the secret for GOOGLE_APPLICATION_CREDENTIALS must hold a service account's JSON key",
  )
}

/** Lends `work` what restic needs to open a repository. Errors lose any secret that they quote. */
export async function withOffsite<T>(
  context: DataContext,
  { set, address, signal }: { readonly set: DataSet; readonly address: OffsiteAddress; readonly signal: AbortSignal },
  work: (repository: ResticRepository) => Promise<T>,
): Promise<T> {
  const { GOOGLE_APPLICATION_CREDENTIALS: google, ...credentials } = await credentialsOf(context, set, address, signal)
  const scratch = await makeDirectory(join(set.work, 'offsite'))
  const googleFile = join(scratch, randomUUID())
  const { uploadLimit, downloadLimit } = context.limits()
  const limit = (flag: string, bytes: number | undefined): string[] =>
    bytes === undefined ? [] : [`${flag}=${Math.max(1, Math.floor(bytes / 1024))}`]
  const env = {
    ...Object.fromEntries(Object.entries(process.env).filter(([name]) => FROM_DAEMON.test(name))),
    ...credentials,
    ...(google && { GOOGLE_APPLICATION_CREDENTIALS: googleFile }),
    RESTIC_REPOSITORY: withLogin(address.repository, credentials),
    TMPDIR: scratch,
  }
  try {
    if (google !== undefined) {
      assertServiceAccount(google)
      await writeFile(googleFile, google, { mode: 0o600 })
    }
    return await work({
      env,
      flags: [...limit('--limit-upload', uploadLimit), ...limit('--limit-download', downloadLimit)],
    })
  } catch (error) {
    const { code, message } = toFleetError(error)
    throw new FleetError(code, context.secrets.redact(message.replace(/(https?:\/\/)[^/\s]*@/g, '$1')))
  } finally {
    await rm(googleFile, { force: true })
  }
}

/** The newest ones, oldest first. `own` is the catalog of the app's repository on this host. */
export const offsiteViews = (listed: readonly ListedSnapshot[], own: Catalog | undefined): OffsiteSnapshot[] =>
  listed
    .map(each => ({
      id: each.id,
      at: Math.max(0, Date.parse(each.time) || 0) as Millis,
      host: each.hostname.slice(0, 256),
      group: tagOf(each, 'group'),
      app: tagOf(each, 'app'),
      apps: tagsOf(each, 'with').slice(0, LIMITS.layers),
      release: tagOf(each, 'release'),
      reason: tagOf(each, 'reason'),
      ownSince: own !== undefined && tagOf(each, 'source') === own.repository ? own.since : null,
    }))
    .sort((a, b) => a.at - b.at)

export const newestOffsite = (views: readonly OffsiteSnapshot[], app: string): OffsiteSnapshot[] => {
  const own = views.filter(each => each.app === app).slice(-LIMITS.offsiteSnapshots / 2)
  const others = views.filter(each => !own.includes(each)).slice(own.length - LIMITS.offsiteSnapshots)
  return views.filter(each => own.includes(each) || others.includes(each))
}

/** Lists the snapshots, and creates the repository if there is none. */
function listOrCreate(
  context: DataContext,
  offsite: ResticRepository,
  local: ResticRepository,
  signal: AbortSignal,
): Promise<ListedSnapshot[]> {
  const list = (): Promise<ListedSnapshot[] | undefined> =>
    listSnapshots(offsite, signal).catch(error => {
      if (!IS_MISSING.test(toFleetError(error).message)) throw error
      return undefined
    })
  return exclusively(`offsite ${offsite.env.RESTIC_REPOSITORY}`, async () => {
    const found = await list()
    if (found !== undefined) return found
    const { directory, labels } = context.node
    const before = directory
      .inGroup(labels().group)
      .filter(
        member =>
          member.id < context.network.self && isReachable(member) && member.layers.some(({ snapshots }) => snapshots),
      )
    await pause(TURN_MS * Math.min(before.length, 30), signal)
    const again = before.length === 0 ? undefined : await list()
    if (again !== undefined) return again
    // With the same chunker, a file is cut into the same pieces in both repositories.
    await restic({ ...offsite, env: { ...offsite.env, ...asSource(local) } }, ['init', '--copy-chunker-params'], signal)
    return []
  })
}

/** Copies the snapshots that the offsite repository lacks. With `tidies`, it then drops those that are no longer kept. */
export async function copyOffsite(
  context: DataContext,
  owner: Owner,
  { set, repository, tidies }: { readonly set: DataSet; readonly repository: Repository; readonly tidies: boolean },
): Promise<void> {
  const { signal } = context
  const { snapshots } = repository.catalog
  const kept: readonly string[] = snapshots.map(({ id }) => id)
  const copy = (offsite: ResticRepository, local: ResticRepository): Promise<void> =>
    listOrCreate(context, offsite, local, signal).then(async listed => {
      const ours = listed.filter(each => tagOf(each, 'source') === repository.id)
      const missing = kept.filter(id => !ours.some(({ original }) => original === id))
      // It removes only the locks of processes that have died.
      await restic(offsite, ['unlock'], signal)
      if (missing.length > 0)
        await restic({ ...offsite, env: { ...offsite.env, ...asSource(local) } }, ['copy', ...missing], signal)
      const isThere = (id: Digest): boolean => kept.includes(id)
      await owner.edit(repository, catalog => ({
        snapshots: catalog.snapshots.map(each => (isThere(each.id) ? { ...each, isOffsite: true } : each)),
      }))
      const dropped = ours.filter(({ original }) => original != null && !kept.includes(original)).map(({ id }) => id)
      if (tidies && dropped.length > 0)
        await restic(offsite, ['forget', '--prune', ...dropped.slice(0, 1000)], signal).catch(error =>
          context.node.log.warn(
            { layer: set.lead.name },
            `cannot prune the offsite repository: ${context.secrets.redact(toFleetError(error).message)}`,
          ),
        )
    })
  await withOffsite(context, { set, address: offsiteAddress(context, set, null), signal }, offsite =>
    repository.withClone(async clone =>
      copy(offsite, localRepository(clone, await owner.keyOf(repository), await repository.scratch())),
    ),
  )
}
