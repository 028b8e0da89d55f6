import { FleetError } from '../errors.ts'
import type { PublicKey } from '../identity/ids.ts'
import { ENDORSEMENT, type Endorsement, type Manifest } from '../images/manifest.ts'
import { deployersIn } from '../images/release.ts'
import type { Deployer } from '../statements/policy.ts'
import type { Plan } from '../statements/rollout.ts'
import { open, type Statement } from '../statements/statement.ts'
import { isPublisher } from './authority.ts'
import { signaturesMissing } from './checks.ts'
import { covers, grantsOf, stackUse, type Use, useOf } from './grants.ts'
import type { Authority } from './types.ts'

/** An image that a host is about to unpack into one of its layers. */
export interface RunCandidate {
  readonly manifest: Manifest
  readonly endorsement: Uint8Array | undefined
  readonly layer: string
  readonly group: string
  /** The plan that deploys this image to this layer, if that plan is the group's newest. */
  readonly plan: Statement<Plan> | undefined
}

/** Throws `unauthorized` if a deployer key signed the image or the plan, and its grant does not cover this use. */
export function assertMayRun(authority: Authority, candidate: RunCandidate): void {
  const { manifest, endorsement, layer, group, plan } = candidate
  const signed = endorsement === undefined ? undefined : open(ENDORSEMENT, authority.fleet, endorsement)
  const isOperatorPlan = plan === undefined || authority.chain.some(({ body }) => signaturesMissing(body, plan) === 0)
  const problem =
    imageProblem(authority, candidate, signed) ??
    (isOperatorPlan ? undefined : planProblem(authority, candidate, plan.signers, signed))
  if (problem === undefined) return
  throw new FleetError(
    'unauthorized',
    `${manifest.name}:${manifest.version} may not run in layer ${layer} of group ${group}: ${problem}; see "fleetctl policy show", or deploy it with an operator key`,
  )
}

/** Whether one of these keys is, or was, a deployer of this release. */
export function isDeployerOf(authority: Authority, keys: readonly PublicKey[], manifest: Manifest): boolean {
  const use = useOf(manifest)
  return use !== undefined && isGranted(authority, keys, use)
}

/**
 * Returns the grants that limit a release, which are those of the deployer that signed it for this layer and group.
 * Returns undefined if a publisher signed it, unless the publisher only stopped a deployer's release or gave it new
 * secrets.
 */
export function grantsOfSigner(
  authority: Authority,
  image: Pick<RunCandidate, 'manifest' | 'endorsement'> | undefined,
  use: Use,
): Deployer[] | undefined {
  if (image?.endorsement === undefined) return []
  const signed = open(ENDORSEMENT, authority.fleet, image.endorsement)
  const isByDeployer = !isPublisher(authority, signed) && wasEverDeployer(authority, signed.signers)
  const keys = isByDeployer ? signed.signers : deployersIn(image.manifest.release)
  return keys?.flatMap(key => lastGrants(authority, key, use))
}

export const wasEverDeployer = ({ chain }: Authority, keys: readonly PublicKey[]): boolean =>
  chain.some(({ body }) => grantsOf(body, keys).length > 0)

function imageProblem(
  authority: Authority,
  { manifest, layer }: RunCandidate,
  signed: Statement<Endorsement> | undefined,
): string | undefined {
  // Images pushed to the registry are unsigned, so allow an unsigned image unless it claims to be a release.
  if (signed === undefined) return manifest.release === undefined ? undefined : 'nobody has signed this release'
  if (isPublisher(authority, signed) || !wasEverDeployer(authority, signed.signers)) return undefined
  if (!isDeployerOf(authority, signed.signers, manifest))
    return "the deployer key that signed the image is not authorized for the image's name, its layer, its stack or one of its secrets"
  return manifest.release?.layer === layer
    ? undefined
    : `the release was signed with a deployer key, so it may run only in layer ${manifest.release?.layer}`
}

function planProblem(
  authority: Authority,
  { manifest, layer, group }: RunCandidate,
  planners: readonly PublicKey[],
  signed: Statement<Endorsement> | undefined,
): string | undefined {
  const { name, release } = manifest
  if (!isGranted(authority, planners, { app: name, layer, group, ...stackUse(manifest) }))
    return `the deployer key that signed the plan may not deploy ${name} to that layer and group`
  if (release !== undefined && release.layer !== layer) return `this release can only run in layer ${release.layer}`
  if (signed === undefined) return 'nobody has signed this image'
  // Skip the check of the deployer's access to secrets if a publisher signed the release, so that a deployer can roll
  // back to it. The deployer did not choose that program, so cannot use it to read the secrets.
  if (isPublisher(authority, signed)) return undefined
  return isGranted(authority, [...planners, ...signed.signers], { ...useOf(manifest), layer, group })
    ? undefined
    : `the release uses a secret that its deployer may not use in group ${group}`
}

/**
 * Whether any of the keys has a grant for this use. Each key is checked against the last policy that granted it the app
 * and group, even if that policy has been superseded. This lets hosts still fetch and repair what a removed key
 * deployed. A removed key cannot deploy anything new, because plans are checked against the current policy.
 */
const isGranted = (authority: Authority, keys: readonly PublicKey[], use: Use): boolean =>
  keys.some(key => lastGrants(authority, key, use).some(grant => covers(grant, use)))

/** Returns all of a key's grants in the last policy that granted it the app and group. */
const lastGrants = ({ chain }: Authority, key: PublicKey, use: Use): Deployer[] =>
  chain
    .map(({ body }) => grantsOf(body, [key]))
    .findLast(grants => grants.some(grant => covers(grant, { ...use, secrets: [] }))) ?? []
