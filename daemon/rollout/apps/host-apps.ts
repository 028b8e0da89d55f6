import { join } from 'node:path'
import { LAYERS } from '../../base/state/index.ts'
import { PINNED_SETTINGS, type ProgramHost, readPins, type Workload } from '../../host/drivers/index.ts'
import type { HostConfig } from '../host-config.ts'
import type { LayerSet } from '../layer/layer-set.ts'

/** This host's apps, as the checks of a release and the reports on ports and users see them. */
export interface HostApps {
  readonly config: HostConfig
  readonly layers: LayerSet
  readonly host: ProgramHost
}

/**
 * Reads the settings with which a layer's current image was started. Undefined unless fleetd runs the layer's program
 * itself.
 */
export async function runningWorkload({ config, layers }: HostApps, layer: string): Promise<Workload | undefined> {
  const digest = layers.all.find(({ name }) => name === layer)?.status().digest
  if (digest == null) return undefined
  return (await readPins(join(config.dataDir, LAYERS, layer, PINNED_SETTINGS))).get(digest)?.workload
}
