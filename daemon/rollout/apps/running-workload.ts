import { join } from 'node:path'
import { LAYERS } from '../../base/state/index.ts'
import { PINNED_SETTINGS, readPins, type Workload } from '../../host/drivers/index.ts'
import type { LayerView } from '../layer/layer.ts'

/** Returns a function that reads the settings with which a layer's current image was started. */
export const runningWorkload =
  (dataDir: string, layers: readonly LayerView[]) =>
  async (layer: string): Promise<Workload | undefined> => {
    const digest = layers.find(({ name }) => name === layer)?.status().digest
    if (digest == null) return undefined
    return (await readPins(join(dataDir, LAYERS, layer, PINNED_SETTINGS))).get(digest)?.workload
  }
