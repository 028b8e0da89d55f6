// The apps of a stack reach each other on every port, so a key for one app may not put it beside another's.
import { FleetError } from '../../../protocol/index.ts'
import { appsOf } from '../../../rollout/index.ts'
import type { ServiceLookup } from './service-owners.ts'
import type { AppPlace, Delegate } from './user-choice.ts'

/** A workload or a release. A release's run settings are unparsed, and may be those of a newer fleetd. */
interface Runnable {
  readonly run: { readonly network?: unknown; readonly stack?: unknown }
}

function stackOf(app: string, runnable: Runnable | undefined): string | undefined {
  if (runnable?.run.network !== 'private') return undefined
  return typeof runnable.run.stack === 'string' ? runnable.run.stack : app
}

/**
 * Throws `unauthorized` if a deployer's release would add its app to a stack that other apps are in, or that an operator
 * may put them in later. That leaves the stack that is named after the app, unless an app that the key does not cover
 * is named after it too.
 */
export async function assertMayJoinStack(
  next: Runnable,
  current: Runnable | undefined,
  deployer: Pick<Delegate, 'deploys'>,
  { layer, group }: AppPlace,
  { ledger, manifest }: Pick<ServiceLookup, 'ledger' | 'manifest'>,
  signal: AbortSignal,
): Promise<void> {
  const [stack, value] = [stackOf(layer, next), ledger(group)]
  if (stack === undefined || stack === stackOf(layer, current)) return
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
