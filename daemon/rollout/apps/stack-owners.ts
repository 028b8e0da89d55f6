// The apps of a stack reach each other on every port, so a key for one app may not put it beside another's.
import { assertNotClaimed, FleetError, type Manifest, type Policy } from '../../../protocol/index.ts'
import { appsOf } from '../../../rollout/index.ts'
import type { ServiceLookup } from './service-owners.ts'
import type { AppPlace, Delegate } from './user-choice.ts'

/** A workload or a release. A release's run settings are unparsed, and may be those of a newer fleetd. */
interface Runnable {
  readonly run: { readonly network?: unknown; readonly stack?: unknown }
}

export function stackOf(app: string, runnable: Runnable | undefined): string | undefined {
  if (typeof runnable?.run.stack === 'string') return runnable.run.stack
  return runnable?.run.network === 'private' ? app : undefined
}

/** Throws `refused` if a deploy would hand an app to the key of a stack that it is not in. */
export function assertNameIsFree(policy: Policy, layer: string, { release }: Pick<Manifest, 'release'>): void {
  if (release?.undeploy !== undefined) return
  const hasAppToo = (key: string): boolean =>
    policy.deployers?.some(each => each.key === key && each.apps.includes(layer)) === true
  const grants = (policy.stackDeployers ?? []).filter(({ key }) => !hasAppToo(key))
  assertNotClaimed(grants, { app: layer, stack: stackOf(layer, release) ?? null }, `deploy ${layer}`)
}

/**
 * Throws `unauthorized` if a key has a layer only by its stack's prefix, and this host knows it as something else: as a
 * layer of its configuration, or as an app of no stack or another. A ledger forgets undeployed apps, but not their data.
 */
export function assertLayerIsOfStack(
  { grants }: Pick<Delegate, 'grants'>,
  layer: string,
  known: { readonly isConfigured: boolean; readonly releases: readonly Runnable[] },
): void {
  const isOwn = (stack: string): boolean =>
    !known.isConfigured && (known.releases.length === 0 || known.releases.some(each => stackOf(layer, each) === stack))
  if (grants.length === 0 || grants.some(({ ofStack }) => ofStack === undefined || isOwn(ofStack.stack))) return
  throw new FleetError(
    'unauthorized',
    `the deployer key of stack ${grants[0]!.ofStack!.stack} may not replace ${layer}, which this host has outside that stack; rename the service, or have an operator deploy its first release`,
  )
}

/**
 * Throws `unauthorized` if a deployer's release would add its app to a stack that other apps are in, or that an operator
 * may put them in later. That leaves the stack that is named after the app, unless an app that the key does not cover
 * is named after it too, and the stack that the key was granted.
 */
export async function assertMayJoinStack(
  next: Runnable,
  current: Runnable | undefined,
  deployer: Delegate,
  { layer, group }: AppPlace,
  { ledger, manifest }: Pick<ServiceLookup, 'ledger' | 'manifest'>,
  signal: AbortSignal,
): Promise<void> {
  const [stack, value] = [stackOf(layer, next), ledger(group)]
  if (stack === undefined || stack === stackOf(layer, current)) return
  if (deployer.grants.some(({ ofStack }) => ofStack?.stack === stack)) return
  if (value === undefined)
    throw new FleetError(
      'unavailable',
      `cannot check whether a deployer key may add ${layer} to the stack ${stack}, because the ledger of group ${group} is not known yet; try again when its voters answer`,
    )
  const apps = appsOf(value).filter(app => app.layer === stack || app.layer.startsWith(`${stack}-`))
  const owner = apps.find(app => app.layer !== layer && !deployer.deploys(app.layer))
  if (owner === undefined && stack === layer) return
  // The target is an operator's release, or passed this check when its plan was submitted.
  const target = apps.find(app => app.layer === layer)?.target
  if (target != null && stackOf(layer, (await manifest(target.image, signal))?.release) === stack) return
  const exposed = owner === undefined ? "the stack's future apps" : `app ${owner.layer}`
  throw new FleetError(
    'unauthorized',
    `a deployer key may not add ${layer} to the stack ${stack}, because it could then reach ${exposed}; have an operator deploy the first release in that stack`,
  )
}
