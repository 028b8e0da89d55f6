import { capabilitiesOfMembers } from '../capabilities.ts'
import { FleetError } from '../errors.ts'
import type { PublicKey } from '../identity/ids.ts'
import type { Manifest } from '../images/manifest.ts'
import { AGENT_LAYER } from '../rollouts/agent.ts'
import type { Deployer, Policy } from '../statements/policy.ts'
import type { Plan } from '../statements/rollout.ts'
import type { Statement } from '../statements/statement.ts'

/** The resources that a deployer key is being used for. Omitted fields are not checked. */
export interface Use {
  readonly app?: string
  readonly layer?: string
  readonly group?: string
  readonly secrets?: readonly string[]
}

/** The policy's deployer entries for any of these keys. */
export const grantsOf = ({ deployers = [] }: Policy, keys: readonly PublicKey[]): Deployer[] =>
  deployers.filter(({ key }) => keys.includes(key))

/**
 * Whether a deployer grant permits a use. No grant covers the agent layer, because replacing fleetd gives control of
 * the host.
 */
export const covers = (grant: Deployer, { app, layer, group, secrets = [] }: Use): boolean =>
  layer !== AGENT_LAYER &&
  (app === undefined || grant.apps.includes(app)) &&
  (layer === undefined || grant.apps.includes(layer)) &&
  (group === undefined || grant.groups.includes(group)) &&
  secrets.every(name => grant.secrets.includes(name))

/**
 * Returns the permissions that a deployer needs to deploy an image. Undefined if the image is not a release, since
 * deployer grants cover only releases.
 */
export const useOf = ({ name, release }: Manifest): Use | undefined =>
  release && { app: name, layer: release.layer, secrets: Object.keys(release.secrets) }

/** Returns the deployer grants that the plan's signers hold for the plan's layer and group. */
export const planGrants = (policy: Policy, { signers, body }: Statement<Plan>): Deployer[] =>
  grantsOf(policy, signers).filter(grant => covers(grant, { layer: body.layer, group: body.group }))

/** Whether a plan is authorized only by a deployer's signature, without enough operator signatures. */
export const isDeployerPlan = (policy: Policy, plan: Statement<Plan>): boolean =>
  planGrants(policy, plan).length > 0 &&
  plan.signers.filter(key => policy.operators.includes(key)).length < policy.threshold

interface Member {
  readonly name: string
  readonly status: string
  readonly features?: readonly string[] | undefined
}

/**
 * Throws `refused` if the next policy adds a deployer grant while a member's fleetd is too old to accept deployer keys.
 * Such members never block other policy changes, such as the removal of a stolen key.
 */
export function assertDeployersUnderstood(current: Policy, next: Policy, members: readonly Member[]): void {
  const within = (some: readonly string[], all: readonly string[]): boolean => some.every(each => all.includes(each))
  const isGranted = ({ key, apps, groups, secrets }: Deployer): boolean =>
    grantsOf(current, [key]).some(
      grant => within(apps, grant.apps) && within(groups, grant.groups) && within(secrets, grant.secrets),
    )
  const old = capabilitiesOfMembers(members).lacking('understandsDeployers')
  if (old.length === 0 || (next.deployers ?? []).every(isGranted)) return
  const names = old.slice(0, 10).map(({ name }) => name)
  throw new FleetError(
    'refused',
    `cannot add a deployer: fleetd on ${names.join(', ')}${old.length > names.length ? ` and ${old.length - names.length} more` : ''} is too old for deployer keys; upgrade it there, or use "fleetctl force-leave" for a host that is gone`,
  )
}
