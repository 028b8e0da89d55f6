// Finds the apps whose release has an old value of a secret, and says so.
import {
  type AppView,
  type Digest,
  FleetError,
  type Manifest,
  type OutdatedSecret,
  outdatedSecrets,
  secretsOf,
  secretTitle,
  toFleetError,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { listed, warn } from '../deploy/preflight.ts'
import { manifestOf } from '../deploy/release.ts'
import { readApps, settledTarget } from '../group.ts'
import type { ReleaseManifest } from '../operate/derive.ts'
import { mapApps } from '../stack/find.ts'

export interface OutdatedApp {
  readonly app: AppView
  readonly manifest: ReleaseManifest
  readonly secrets: readonly OutdatedSecret[]
}

export const titlesOf = (secrets: readonly OutdatedSecret[]): string =>
  listed(secrets.map(({ name }) => secretTitle(name)))

async function newestVersions({ client }: Context, group: string): Promise<Map<string, Digest>> {
  const { secrets } = await client.call('GET /v1/secrets/:group', { params: { group } })
  return new Map(secrets.map(({ name, version }) => [name, version]))
}

/** Lists a group's apps. Throws `no-quorum` if they are not known. */
export async function appsOfGroup(context: Context, group: string): Promise<readonly AppView[]> {
  const { apps, unknown } = await readApps(context, { group })
  if (unknown.length === 0) return apps
  throw new FleetError('no-quorum', `cannot read the ledger of group ${group}; see "fleetctl doctor"`)
}

/** Returns those of a group's `apps` that have an old value of any secret, or of one of `names` if that is given. */
export async function findOutdated(
  context: Context,
  group: string,
  apps: readonly AppView[],
  names?: readonly string[],
): Promise<OutdatedApp[]> {
  if (apps.length === 0) return []
  const newest = await newestVersions(context, group)
  const found = await mapApps(apps, async (app): Promise<OutdatedApp[]> => {
    const target = settledTarget(app)
    const manifest = target && (await manifestOf(context, target.digest))
    if (manifest === undefined)
      warn(context, `cannot check the secrets of ${app.app}: no reachable host has its release`)
    if (manifest?.release === undefined) return []
    const { release } = manifest
    const secrets = outdatedSecrets(release, newest)
    return secrets.some(({ name }) => names?.includes(name) ?? true)
      ? [{ app, manifest: { ...manifest, release }, secrets }]
      : []
  })
  return found.flat()
}

/**
 * For the output of a command that has set the secrets `names`: the apps that lack the new values, and lines that say
 * how to apply them. Never rejects, because the secrets are stored whatever happens here.
 */
export async function describeOutdated(
  context: Context,
  group: string,
  names: readonly string[],
): Promise<{ readonly outdatedApps?: string[]; readonly lines: string[] }> {
  try {
    const found = names.length === 0 ? [] : await findOutdated(context, group, await appsOfGroup(context, group), names)
    const apps = found.map(({ app }) => app.app)
    if (apps.length === 0) return { outdatedApps: apps, lines: [] }
    const lines = [
      `${listed(apps)} still ${apps.length === 1 ? 'has' : 'have'} an old value; to apply the new one, run:`,
      ...subjectsOf(found, names).map(subject => `  fleetctl secret apply ${subject} --group ${group}`),
    ]
    return { outdatedApps: apps, lines }
  } catch (error) {
    warn(context, `cannot tell which apps have an old value: ${toFleetError(error).message}`)
    return { lines: [] }
  }
}

/** The arguments of `secret apply` that cover these apps and no others. */
function subjectsOf(found: readonly OutdatedApp[], names: readonly string[]): string[] {
  const used = names.filter(name => found.some(({ secrets }) => secrets.some(each => each.name === name)))
  if (found.length > 1 && used.length === 1) return used.map(secretTitle)
  const stackOf = ({ app }: OutdatedApp): string | undefined =>
    found.filter(each => each.app.stack?.name === app.stack?.name).length > 1 ? app.stack?.name : undefined
  return [...new Set(found.map(each => (stackOf(each) === undefined ? each.app.app : `--stack ${stackOf(each)}`)))]
}

/** Warns that a restart or a start keeps the old values. It says nothing if the secrets cannot be read. */
export async function warnOfOldSecrets(
  context: Context,
  { app, group }: AppView,
  { release }: Manifest,
): Promise<void> {
  if (release === undefined || Object.keys(secretsOf(release)).length === 0) return
  const secrets = outdatedSecrets(release, await newestVersions(context, group).catch(() => new Map()))
  if (secrets.length === 0) return
  const remedy = `to apply the new one, run "fleetctl secret apply ${app} --group ${group}"`
  warn(context, `${app} keeps its old value of ${titlesOf(secrets)}; ${remedy}`)
}
