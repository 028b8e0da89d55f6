// The apps of a stack reach each other on every port, so a key for one app may not put it beside another's (S5).
import { FleetError } from '../../../protocol/index.ts'
import { appsOf } from '../../../rollout/index.ts'
import type { Workload } from '../../host/drivers/index.ts'
import type { ServiceLookup } from './service-owners.ts'
import type { AppPlace, Delegate } from './user-choice.ts'

/** Takes unparsed run settings too, which may be those of a newer fleetd. */
const stackOf = (app: string, run: { network?: unknown; stack?: unknown } | undefined): unknown =>
  run?.network === 'private' ? (run.stack ?? app) : undefined

/** Throws `unauthorized` if a deployer's release would add its app to a stack with an app that the key does not cover. */
export async function assertMayJoinStack(
  { run }: Pick<Workload, 'run'>,
  current: Pick<Workload, 'run'> | undefined,
  deployer: Pick<Delegate, 'deploys'>,
  { layer, group }: AppPlace,
  { ledger, manifest }: Pick<ServiceLookup, 'ledger' | 'manifest'>,
  signal: AbortSignal,
): Promise<void> {
  const [stack, value] = [stackOf(layer, run), ledger(group)]
  if (stack === undefined || stack === stackOf(layer, current?.run) || value === undefined) return
  const apps = appsOf(value).filter(app => app.layer === stack || app.layer.startsWith(`${stack}-`))
  const releaseOf = async (image: Parameters<typeof manifest>[0]) => (await manifest(image, signal))?.release
  const own = apps.find(app => app.layer === layer)?.target
  if (own != null && stackOf(layer, (await releaseOf(own.image))?.run) === stack) return
  for (const { layer: other, target, terms } of apps.filter(app => app.layer !== layer && !deployer.deploys(app.layer)))
    for (const image of [target?.image ?? [], terms?.image ?? []].flat()) {
      const release = await releaseOf(image)
      // A release that cannot be found may be in the stack.
      if (release === undefined || stackOf(other, release.run) === stack)
        throw new FleetError(
          'unauthorized',
          `a deployer key may not add ${layer} to the stack ${stack}, because it could then reach app ${other}; have an operator deploy the first release in that stack`,
        )
    }
}
