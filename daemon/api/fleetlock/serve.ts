import type { Logger } from 'pino'
import type { ServerDeps } from '../deps.ts'
import type { FleetLock } from './fleetlock.ts'

/** Loads and starts the FleetLock server if `--fleetlock` is set. */
export async function serveFleetLock({ node, rollouts }: ServerDeps, log: Logger): Promise<FleetLock | undefined> {
  if (node.config.fleetlock === undefined) return undefined
  const { createFleetLock } = await import('./index.ts')
  const fleetlock = await createFleetLock({ reboots: rollouts.reboots, group: () => node.labels().group, log })
  const address = await fleetlock.listen(node.config.fleetlock)
  log.info({ address }, `FleetLock is served at http://${address}`)
  return fleetlock
}
