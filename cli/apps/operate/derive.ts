// Makes a release out of a deployed one, with the same files and other settings. It needs no source.
import { isDeepStrictEqual } from 'node:util'
import {
  type Authority,
  covers,
  type Deployer,
  deployersIn,
  FleetError,
  grantsOf,
  hasSameFiles,
  LIMITS,
  type Manifest,
  type PublicKey,
  type Release,
  secretsOf,
  secretTitle,
  stackUse,
  stoppedIn,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { assertMayDeploy } from '../../trust/authority.ts'
import type { Signer } from '../../trust/signer.ts'
import { digestOf, labelOf, manifestOf, publish } from '../deploy/release.ts'

export type ReleaseManifest = Manifest & { readonly release: Release }

const STOPPED_SUFFIX = '-stopped'

/** Returns the release that stops an app. */
export function stoppedRelease(running: ReleaseManifest): ReleaseManifest {
  const { version, release } = running
  return {
    ...running,
    version: `${version.slice(0, LIMITS.name - STOPPED_SUFFIX.length)}${STOPPED_SUFFIX}`,
    release: { ...release, run: { ...release.run, stopped: { image: digestOf(running), version } } },
  }
}

/** Reverses `stoppedRelease`. Any other manifest is returned as it is. */
export function withoutStop<T extends Manifest>(manifest: T): T {
  const stopped = stoppedIn(manifest)
  if (stopped === undefined) return manifest
  const { stopped: _, ...run } = manifest.release!.run
  return { ...manifest, version: stopped.version, release: { ...manifest.release, run } }
}

const withDeployers = (release: Release, deployers: readonly PublicKey[] | undefined): Release => {
  const { deployers: _, ...run } = release.run
  return { ...release, run: { ...run, ...(deployers && { deployers }) } }
}

/**
 * Returns the release that was stopped, if it can be started as it is. It cannot if no host has it any more, or if the
 * app has got new secrets since. The comparison also keeps a deployer from having an operator start another image.
 */
export async function originalOf(context: Context, stopped: ReleaseManifest): Promise<ReleaseManifest | undefined> {
  const original = await manifestOf(context, stoppedIn(stopped)!.image)
  if (original?.release === undefined || !hasSameFiles(original, stopped)) return undefined
  const [before, after] = [original.release, withoutStop(stopped).release].map(each => withDeployers(each, undefined))
  return isDeepStrictEqual(before, after) ? { ...original, release: original.release } : undefined
}

/**
 * Stores and signs `derived`, which has the files of `base`. Returns it as it was signed: hosts limit a release by its
 * signer, so one that comes from a deployer's names that deployer, or a publisher's signature would lift those limits.
 */
export async function publishDerived(
  context: Context,
  signer: Signer,
  {
    base,
    derived,
    group,
  }: { readonly base: ReleaseManifest; readonly derived: ReleaseManifest; readonly group: string },
): Promise<ReleaseManifest> {
  const { authority, key } = signer
  const { name: app, release } = derived
  const use = { app, layer: release.layer, group, ...stackUse(derived), secrets: Object.keys(secretsOf(release)) }
  assertMayDeploy(authority, key.publicKey, use, context.keyFile)
  const isPublisher = authority.policy.publishers.includes(key.publicKey)
  const deployers = isPublisher ? await deployersOf(context, authority, base) : undefined
  const renewed = use.secrets.filter(name => secretsOf(base.release)[name] !== secretsOf(release)[name])
  const mayRead = (grant: Deployer): boolean => covers(grant, { ...use, secrets: renewed })
  if (deployers !== undefined && renewed.length > 0 && !grantsOf(authority.policy, deployers).some(mayRead))
    throw new FleetError(
      'refused',
      `cannot give ${app} the new value of ${renewed.map(secretTitle).join(', ')}: the deployer key that chose its program may not use it; extend that key's grant, or deploy the app`,
    )
  const signed = isPublisher ? { ...derived, release: withDeployers(release, deployers) } : derived
  await publish(context, signer, { fields: base, stored: digestOf(base) }, signed)
  return signed
}

/** Returns the deployer keys whose limits apply to a release, or undefined if it is a publisher's own. */
async function deployersOf(
  { client }: Context,
  { chain, policy }: Authority,
  manifest: Manifest,
): Promise<readonly PublicKey[] | undefined> {
  const ref = digestOf(manifest)
  // The daemon may have to get the signature from another member first.
  await client.stream('GET /v1/uploads/source', { query: { image: ref } }, () => undefined)
  const { endorsers } = await client.call('GET /v1/images/:ref', { params: { ref } })
  if (endorsers.length === 0)
    throw new FleetError('refused', `nobody has signed ${labelOf(manifest)}; deploy the app again`)
  const isByDeployer =
    !endorsers.some(key => policy.publishers.includes(key)) &&
    chain.some(({ body }) => grantsOf(body, endorsers).length > 0)
  return isByDeployer ? endorsers : deployersIn(manifest.release)
}
