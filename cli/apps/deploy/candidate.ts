// Makes a release from a deploy file, and compares it with the group's current release.
import {
  type AppView,
  FleetError,
  grantsOf,
  type Manifest,
  type Plan,
  type PublicKey,
  type Release,
  releaseSchema,
  toFleetError,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import type { Measured } from '../../images/build/index.ts'
import { checked } from '../../input/checked.ts'
import type { RolloutStartOptions } from '../../rollouts/start.ts'
import { assertMayDeploy, readAuthority } from '../../trust/authority.ts'
import { describeKey } from '../../trust/keys/store.ts'
import type { Signer } from '../../trust/signer.ts'
import type { DeployFile } from '../file/file.ts'
import { findApp, settledTarget } from '../group.ts'
import { placementLine } from '../operate/placement.ts'
import { secretVersions } from '../secrets/list.ts'
import { type Host, listed, warn } from './preflight.ts'
import { digestOf, labelOf, manifestOf, releaseManifest } from './release.ts'

/** A release that is ready to be uploaded, with the current state of the app that it updates. */
export interface Candidate {
  readonly group: string
  readonly manifest: Manifest
  readonly measured: Measured
  readonly app: AppView | undefined
  readonly running: Manifest | undefined
  readonly release: Release
  readonly placement: Plan['placement']
}

/** A release that has been uploaded, with the hosts that it is for. */
export interface Deployment {
  readonly signer: Signer
  readonly candidate: Candidate
  readonly hosts: readonly Host[]
  readonly pace: RolloutStartOptions
}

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
  const key = await deployerKeyOf(context)
  if (key !== undefined)
    assertMayDeploy(
      await readAuthority(context),
      key,
      { app: name, layer, group, secrets: run.secrets },
      context.keyFile,
    )
}

/** Returns the user's public key if it signs releases as a deployer. It needs no passphrase, so a dry run can ask too. */
export async function deployerKeyOf(context: Context): Promise<PublicKey | undefined> {
  const key = (await describeKey(context).catch(() => undefined))?.publicKey
  if (key === undefined) return undefined
  const { policy } = await readAuthority(context)
  return grantsOf(policy, [key]).length > 0 && !policy.publishers.includes(key) ? key : undefined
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

export async function candidateOf(
  context: Context,
  {
    name,
    version,
    group,
    release,
    placement,
    measured,
  }: Pick<Candidate, 'group' | 'release' | 'placement' | 'measured'> & { name: string; version: string | undefined },
): Promise<Candidate> {
  const app = await findApp(context, release.layer, group)
  const running = app?.target == null ? undefined : await manifestOf(context, app.target.digest)
  const named = (as: string | undefined): Manifest => releaseManifest(name, as, measured.fields, release)
  // If nothing changed and no version was given, reuse the running manifest so that its version name is kept.
  const isSame =
    version === undefined && running !== undefined && digestOf(named(running.version)) === digestOf(running)
  const manifest = isSame ? running : named(version)
  return { group, manifest, measured, app, running, release, placement }
}

export const summaryOf = ({ group, manifest }: Candidate, changed: boolean): object => ({
  app: manifest.release?.layer,
  group,
  image: { digest: digestOf(manifest), version: labelOf(manifest) },
  changed,
})

export const placementLines = ({ app, placement = null, release }: Candidate): string[] =>
  placement === null && app?.placement === undefined ? [] : [placementLine(placement, release)]
