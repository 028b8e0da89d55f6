// Checks the statements, such as plans, that are submitted with a deployer key. A statement that hosts would later
// reject is rejected at once, so that it cannot block a group's rollouts.

import {
  assertMayRun,
  assertNotClaimed,
  assertPolicyUnderstood,
  type Deployer,
  FleetError,
  grantsOf,
  grantsOfSigner,
  isDeployerPlan,
  type NamedApp,
  newStackGrants,
  open,
  openPlan,
  POLICY,
  type Policy,
  planGrants,
  planVersionOf,
  type Release,
} from '../../../protocol/index.ts'

import { layerOf } from '../../../rollout/index.ts'
import { planRefused } from '../../ledger/index.ts'
import {
  assertMayAddAliases,
  assertMayDeployStack,
  assertMayJoinStack,
  assertMayOffer,
  assertNameIsFree,
  clashWarning,
  delegateOf,
  type ServiceLookup,
  serviceClashes,
} from '../../rollout/apps/index.ts'
import { findImage } from '../../rollout/index.ts'
import { assertMayClaimDomains, assertServicesAreOwn } from '../../rollout/ingress/index.ts'
import type { ClusterDeps, ImageDeps, ServerDeps } from '../deps.ts'
import type { Deployers } from '../http/index.ts'

/** The lookups that the HTTP server needs to limit a deployer key to its grants. */
export const createDeployers = (deps: ServerDeps): Deployers => ({
  grantsOf(key) {
    const policy = deps.cluster.trust.authority()?.policy
    return policy === undefined ? [] : grantsOf(policy, [key])
  },
  layerOf(group, generation) {
    const value = deps.rollouts.groups.known(group)
    return value && layerOf(value, generation)
  },
  resolve: reference => deps.images.images.resolve(reference).digest,
})

/**
 * Returns a warning for each of a release's services that something else in the group offers too. `grants` are those of
 * the deployer that signs the release, if any. Throws `unauthorized` if the deployer may not add such a service,
 * or may not enter the release's stack. Also throws if another app has one of its domains.
 */
export async function checkServicesAndStack(
  release: Release,
  group: string,
  grants: readonly Deployer[] | undefined,
  lookup: ServiceLookup,
  signal: AbortSignal,
): Promise<string[]> {
  const clashes = await serviceClashes(release, group, lookup, signal)
  const place = { layer: release.layer, group }
  const deployer = grants && delegateOf(grants, place)
  const ledger = { value: lookup.ledger(group), manifest: lookup.manifest }
  await assertMayClaimDomains(release, deployer, ledger, signal)
  if (deployer !== undefined) {
    assertMayOffer(clashes, deployer, place)
    await assertMayJoinStack(release, undefined, deployer, place, lookup, signal)
    await assertMayAddAliases(release, undefined, deployer, place, lookup, signal)
  }
  const shared = clashes
    .filter(({ others }) => others.some(other => other.group === group))
    .map(({ service }) => service)
  await assertServicesAreOwn(release, shared, ledger, signal)
  return clashes.flatMap(clash => clashWarning(clash, place) ?? [])
}

/**
 * Checks a plan signed by a deployer key. Throws, and writes an audit entry, if the deployer may not run the image or
 * if the plan's `name:version` does not match the image. Any plan is refused if it would hand a foreign app to a stack's key.
 */
export async function assertDeployerMayRun(
  { trust, audit }: Pick<ClusterDeps, 'trust' | 'audit'>,
  images: ImageDeps['images'],
  services: ServiceLookup,
  statement: Uint8Array,
  signal: AbortSignal,
): Promise<void> {
  // Ignore an invalid statement here: the submit handler rejects and audits it.
  const plan = attempt(() => openPlan(trust.demand(), statement))
  if (plan === undefined) return
  const { policy } = trust.demand()
  const isByDeployer = isDeployerPlan(policy, plan)
  const mayBeClaimed = policy.stackDeployers?.some(({ stack }) => `${plan.body.layer}-`.startsWith(`${stack}-`))
  if (!isByDeployer && mayBeClaimed !== true) return
  try {
    const { image, version, layer, group } = plan.body
    const { manifest, endorsement } = await findImage(images, image, signal)
    if (isByDeployer) assertMayRun(trust.demand(), { manifest, endorsement, layer, group, plan })
    assertNameIsFree(policy, layer, manifest)
    if (!isByDeployer) return
    const grants = grantsOfSigner(trust.demand(), { manifest, endorsement }, { layer, group })
    if (manifest.release !== undefined && grants !== undefined)
      await checkServicesAndStack(manifest.release, group, grants, services, signal)
    await assertMayDeployStack(plan.body, manifest.release, planGrants(trust.demand().policy, plan), services, signal)
    const actual = planVersionOf(manifest)
    if (version !== actual)
      throw new FleetError(
        'refused',
        `the plan is for ${version}, but its image digest belongs to a different release, ${actual}; create the plan again`,
      )
  } catch (error) {
    planRefused(audit.note, statement, plan, error)
    throw error
  }
}

/** Rejects a new grant for a stack that claims a foreign app, such as one deployed while the policy was being signed. */
export async function assertGrantsClaimOnlyTheirs(
  current: Policy,
  next: Policy,
  appsNamedAfter: (stack: string) => Promise<readonly NamedApp[]>,
): Promise<void> {
  for (const grant of newStackGrants(current, next))
    for (const app of await appsNamedAfter(grant.stack)) assertNotClaimed([grant], app, `apply policy ${next.version}`)
}

/** Rejects a new policy if some member does not support it, or if this node is too old to read the latest policy. */
export function assertMembersSupportPolicy(
  cluster: Pick<ClusterDeps, 'trust' | 'members'>,
  statement: Uint8Array,
): void {
  const { trust } = cluster
  const need = cluster.members()?.record().needsUpgrade
  if (need?.kind === 'policy')
    throw new FleetError(
      'refused',
      `cannot change the policy through this daemon, because that would create two conflicting policies: the daemon ${need.reason}; upgrade fleetd and fleetctl`,
    )
  const next = attempt(() => open(POLICY, trust.demand().fleet, statement))
  if (next !== undefined) assertPolicyUnderstood(trust.demand().policy, next.body, cluster.members()?.members() ?? [])
}

function attempt<T>(work: () => T): T | undefined {
  try {
    return work()
  } catch {
    return undefined
  }
}
