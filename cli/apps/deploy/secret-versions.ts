// Makes a release from a deploy file, by choosing a version of each of its secrets.
import {
  type Digest,
  FleetError,
  LIMITS,
  type Release,
  releaseSchema,
  secretArguments,
  secretsOf,
  secretTitle,
  settings,
  splitSecretName,
  storedSecretName,
  toFleetError,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { checked } from '../../input/checked.ts'
import { assertMayDeploy, readAuthority } from '../../trust/authority.ts'
import { rightsOf } from '../../trust/signer.ts'
import type { DeployFile } from '../file/file.ts'
import { findApp, settledTarget } from '../group.ts'
import { secretVersions } from '../secrets/list.ts'
import { listed, warn } from './preflight.ts'
import { manifestOf } from './release.ts'

/** The version of a secret that a dry run would have stored first. */
export const PENDING_VERSION = '0'.repeat(64) as Digest

/** Leaves out the secrets that a dry run has not stored, so that hosts do not report them as missing. */
export function withoutPending(release: Release): Release {
  const stored = (versions: unknown): Versions =>
    Object.fromEntries(Object.entries(versions as Versions).filter(([, version]) => version !== PENDING_VERSION))
  const { run, secrets } = release
  return {
    ...release,
    secrets: stored(secrets),
    run: run.moreSecrets ? { ...run, moreSecrets: stored(run.moreSecrets) } : run,
  }
}

type Versions = Readonly<Record<string, Digest>>

/** The secrets in `pending` get PENDING_VERSION, as secrets of the file's stack. */
export async function releaseOf(
  context: Context,
  file: DeployFile,
  group: string,
  pending: ReadonlySet<string> = new Set(),
): Promise<Release> {
  const used = [...new Set([...file.run.secrets, ...file.usedSecrets])]
  const wanted = used.filter(name => !pending.has(name))
  const { versions, unreachable } = await availableVersions(context, file, group, wanted)
  const missing = wanted.filter(name => chosenName(file, name, versions) === undefined)
  const stored = used.map(
    name => (pending.has(name) ? undefined : chosenName(file, name, versions)) ?? nameToSet(file, name),
  )
  await assertMayUse(context, file, group, stored)
  if (missing.length > 0) throw notFound(file, group, missing, unreachable)
  const entries = stored.map((name, at) => [name, pending.has(used[at]!) ? PENDING_VERSION : versions[name]!] as const)
  const more = entries.slice(LIMITS.listedSecrets)
  // An older fleetd would make a variable of every secret, under its stored name.
  const isPlain = stored.every(name => file.run.secrets.includes(name))
  const run = {
    ...file.written,
    ...(!isPlain && { secretVariables: file.run.secrets }),
    ...(more.length > 0 && { moreSecrets: Object.fromEntries(more) }),
  }
  const secrets = Object.fromEntries(entries.slice(0, LIMITS.listedSecrets))
  return checked(releaseSchema, { layer: file.layer, run, secrets, select: file.rollout.select ?? {} })
}

/** Lists the stored names that may supply a secret, the preferred one first. */
function candidatesFor({ stack, groupSecrets }: DeployFile, name: string): string[] {
  if (stack === undefined || name === settings.INGRESS_SECRET) return [name]
  return [storedSecretName(name, stack), ...((groupSecrets?.includes(name) ?? true) ? [name] : [])]
}

/** The stored name of a secret that is not set yet: the stack's, unless the file expects it from the group. */
const nameToSet = (file: DeployFile, name: string): string =>
  candidatesFor(file, name).at(file.groupSecrets?.includes(name) ? -1 : 0)!

const chosenName = (file: DeployFile, name: string, versions: Versions): string | undefined =>
  candidatesFor(file, name).find(stored => Object.hasOwn(versions, stored))

async function availableVersions(
  context: Context,
  file: DeployFile,
  group: string,
  names: readonly string[],
): Promise<{ readonly versions: Versions; readonly unreachable: readonly string[] }> {
  try {
    return await secretVersions(context, group, names, name => candidatesFor(file, name))
  } catch (error) {
    if (toFleetError(error).code !== 'unavailable') throw error
    const versions = await secretsInUse(context, file, group)
    if (names.some(name => chosenName(file, name, versions) === undefined)) throw error
    warn(context, `no host of group ${group} answers, so this deploy reuses the secret versions of the current release`)
    return { versions, unreachable: [] }
  }
}

function notFound(
  file: DeployFile,
  group: string,
  missing: readonly string[],
  unreachable: readonly string[],
): FleetError {
  const names = missing.map(name => nameToSet(file, name))
  const titles = names.map(secretTitle).join(', ')
  const noStack = file.stack !== undefined && splitSecretName(names[0]!).stack === undefined ? ' --no-stack' : ''
  const set = `set it with "fleetctl secret set ${secretArguments(names[0]!, group)}${noStack}"`
  const problem =
    unreachable.length === 0
      ? `group ${group} has no secret ${titles}; ${set}`
      : `no reachable host of group ${group} has the secret ${titles}, but ${listed(unreachable)} did not answer; bring those hosts back or, only if it was never set or is lost, ${set}`
  return new FleetError('not-found', `${file.placeOf('run', 'secrets')}: ${problem}`)
}

/**
 * Throws `refused` if the user is a deployer that may not use these secrets. The daemon hides those from the deployer,
 * so they look as if they were not set.
 */
async function assertMayUse(
  context: Context,
  file: DeployFile,
  group: string,
  secrets: readonly string[],
): Promise<void> {
  const key = secrets.length === 0 ? undefined : (await rightsOf(context)).deployer
  if (key !== undefined)
    assertMayDeploy(await readAuthority(context), key, { ...useOfFile(file, group), secrets }, context.keyFile)
}

/** What a deployer's grant must cover to deploy the file, apart from its secrets. */
export const useOfFile = (
  { name, layer, written }: DeployFile,
  group: string,
): Parameters<typeof assertMayDeploy>[2] => ({
  app: name,
  layer,
  group,
  stack: typeof written.stack === 'string' ? written.stack : null,
  secrets: [],
})

async function secretsInUse(context: Context, { layer }: DeployFile, group: string): Promise<Versions> {
  const app = await findApp(context, layer, group)
  const current = app && settledTarget(app)
  const release = (current && (await manifestOf(context, current.digest)))?.release
  return release === undefined ? {} : secretsOf(release)
}
