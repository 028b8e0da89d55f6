// Makes a release from a deploy file, by choosing a version of each of its secrets.
import { FleetError, type Release, releaseSchema, toFleetError } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { checked } from '../../input/checked.ts'
import { assertMayDeploy, readAuthority } from '../../trust/authority.ts'
import { rightsOf } from '../../trust/signer.ts'
import type { DeployFile } from '../file/file.ts'
import { findApp, settledTarget } from '../group.ts'
import { secretVersions } from '../secrets/list.ts'
import { listed, warn } from './preflight.ts'
import { manifestOf } from './release.ts'

export async function releaseOf(context: Context, file: DeployFile, group: string): Promise<Release> {
  const { versions: secrets, unreachable } = await secretVersions(context, group, file.run.secrets).catch(
    async (error: unknown) => {
      const kept = toFleetError(error).code === 'unavailable' ? await secretsInUse(context, file, group) : undefined
      if (kept === undefined) throw error
      warn(
        context,
        `no host of group ${group} answers, so this deploy reuses the secret versions of the current release`,
      )
      return { versions: kept, unreachable: [] }
    },
  )
  const missing = file.run.secrets.filter(name => secrets[name] === undefined)
  if (missing.length > 0) {
    await assertSecretsVisible(context, file, group)
    const set = `set it with "fleetctl secret set ${missing[0]} --group ${group}"`
    const problem =
      unreachable.length === 0
        ? `group ${group} has no secret ${missing.join(', ')}; ${set}`
        : `no reachable host of group ${group} has the secret ${missing.join(', ')}, but ${listed(unreachable)} did not answer; bring those hosts back or, only if it was never set or is lost, ${set}`
    throw new FleetError('not-found', `${file.placeOf('run', 'secrets')}: ${problem}`)
  }
  return checked(releaseSchema, { layer: file.layer, run: file.written, secrets, select: file.rollout.select ?? {} })
}

/**
 * Throws `refused` if the user is a deployer that may not use the file's secrets. The daemon hides those from the
 * deployer, so they look as if they were not set.
 */
async function assertSecretsVisible(context: Context, { name, layer, run }: DeployFile, group: string): Promise<void> {
  const { deployer: key } = await rightsOf(context)
  if (key !== undefined)
    assertMayDeploy(
      await readAuthority(context),
      key,
      { app: name, layer, group, secrets: run.secrets },
      context.keyFile,
    )
}

/**
 * Returns the version that the current release uses for each secret in the deploy file. Returns undefined if the
 * release lacks any of those secrets.
 */
async function secretsInUse(
  context: Context,
  { layer, run }: DeployFile,
  group: string,
): Promise<Release['secrets'] | undefined> {
  const app = await findApp(context, layer, group)
  const current = app && settledTarget(app)
  const versions = (current && (await manifestOf(context, current.digest)))?.release?.secrets ?? {}
  const kept = Object.entries(versions).filter(([name]) => run.secrets.includes(name))
  return kept.length === new Set(run.secrets).size ? Object.fromEntries(kept) : undefined
}
