import { capabilitiesOfMembers } from '../capabilities.ts'
import { FleetError } from '../errors.ts'
import type { PublicKey } from '../identity/ids.ts'
import type { Manifest } from '../images/manifest.ts'
import { secretsOf } from '../images/release.ts'
import { AGENT_LAYER } from '../rollouts/agent.ts'
import { nameInStack } from '../settings/network.ts'
import type { Deployer, Policy, StackDeployer } from '../statements/policy.ts'
import type { Plan } from '../statements/rollout.ts'
import { splitSecretName } from '../statements/secret.ts'
import type { Statement } from '../statements/statement.ts'

/** The resources that a deployer key is being used for. Omitted fields are not checked. */
export interface Use {
  readonly app?: string
  readonly layer?: string
  readonly group?: string
  /** The stack that the image says it is in, or null for none. */
  readonly stack?: string | null
  /** Stored names. */
  readonly secrets?: readonly string[]
}

/** The policy's deployer entries, for apps and for stacks. */
export const allGrants = ({ deployers = [], stackDeployers = [] }: Policy): Deployer[] => [
  ...deployers,
  ...stackDeployers.map(grant => ({ ...grant, apps: [], ofStack: grant })),
]

/** The policy's deployer entries for any of these keys. */
export const grantsOf = (policy: Policy, keys: readonly PublicKey[]): Deployer[] =>
  allGrants(policy).filter(({ key }) => keys.includes(key))

export const matchesApp = (pattern: string, app: string): boolean =>
  pattern.endsWith('*') ? app.startsWith(pattern.slice(0, -1)) : app === pattern

/** Whether a stack's grant claims a name. `shop-eu-web` could be of `shop` or of `shop-eu`, hence the exceptions. */
export const claimsName = ({ stack, except }: Pick<StackDeployer, 'stack' | 'except'>, app: string): boolean =>
  nameInStack(app, stack) !== undefined &&
  (except.includes(`!${app}`) || !except.some(pattern => matchesApp(pattern, app)))

/** Says what a grant lets its key deploy, such as `stack shop to prod`. */
export const describeGrant = ({ apps, groups, ofStack }: Deployer): string =>
  `${ofStack === undefined ? apps.join(', ') : `stack ${ofStack.stack}${ofStack.except.length === 0 ? '' : ` (except ${ofStack.except.join(', ')})`}`} to ${groups.join(', ')}`

/**
 * Whether a deployer grant permits a use. No grant covers the agent layer, because replacing fleetd gives control of
 * the host.
 */
export function covers(grant: Deployer, { app, layer, group, stack, secrets = [] }: Use): boolean {
  const { ofStack } = grant
  const hasName = (name: string | undefined): boolean =>
    name === undefined || (ofStack === undefined ? grant.apps.includes(name) : claimsName(ofStack, name))
  return (
    layer !== AGENT_LAYER &&
    hasName(app) &&
    hasName(layer) &&
    (group === undefined || grant.groups.includes(group)) &&
    (ofStack === undefined || stack === undefined || stack === ofStack.stack) &&
    secrets.every(name => grant.secrets.includes(name) || (ofStack && splitSecretName(name).stack === ofStack.stack))
  )
}

/** The stack that an image is in. The empty release that `undeploy` rolls out fits any, unless it names one. */
export function stackUse({ release }: Pick<Manifest, 'release'>): Pick<Use, 'stack'> {
  if (release?.undeploy !== undefined && release.run.stack === undefined) return {}
  return { stack: typeof release?.run.stack === 'string' ? release.run.stack : null }
}

/**
 * Returns the permissions that a deployer needs to deploy an image. Undefined if the image is not a release, since
 * deployer grants cover only releases.
 */
export const useOf = ({ name, release }: Manifest): Use | undefined =>
  release && { app: name, layer: release.layer, ...stackUse({ release }), secrets: Object.keys(secretsOf(release)) }

/** Returns the deployer grants that the plan's signers hold for the plan's layer and group. */
export const planGrants = (policy: Policy, { signers, body }: Statement<Plan>): Deployer[] =>
  grantsOf(policy, signers).filter(grant =>
    covers(grant, { layer: body.layer, group: body.group, ...(body.stack && { stack: body.stack.name }) }),
  )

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
