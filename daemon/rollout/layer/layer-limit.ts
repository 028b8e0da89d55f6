// Limits the number of layers on a host. Health reports and host permits list at most LIMITS.layers layers, so any
// further app would not be protected by its budget.

import { AGENT_LAYER, FleetError, type LayerLimit, LIMITS, maximumOfLayers } from '../../../protocol/index.ts'
import type { LayerView } from './view.ts'

export type CountedLayer = Pick<LayerView, 'name' | 'isGone' | 'isEmpty'>

const rank = (layer: CountedLayer): number => (layer.isEmpty() ? 2 : layer.name === AGENT_LAYER ? 1 : 0)

/** The layers to list in a report or permit. If there are too many, installed apps come first. */
export function listedLayers<T extends CountedLayer>(layers: readonly T[]): T[] {
  const present = layers.filter(layer => !layer.isGone())
  return present.length <= LIMITS.layers ? present : present.sort((a, b) => rank(a) - rank(b)).slice(0, LIMITS.layers)
}

/**
 * Returns a function that reserves room under the layer limit before an app is installed. That function throws
 * `refused` if the limit has been reached.
 */
export function createLayerLimit(layers: readonly CountedLayer[], limit: () => LayerLimit): (name: string) => void {
  const reserved = new Set<string>()
  return name => {
    for (const layer of layers) if (layer.isGone() || !layer.isEmpty()) reserved.delete(layer.name)
    const taken = layers.filter(layer => !layer.isEmpty() || reserved.has(layer.name))
    if (taken.some(layer => layer.name === name)) return
    if (taken.length >= limit().count)
      throw new FleetError('refused', `the host already has ${maximumOfLayers(limit())}`)
    reserved.add(name)
  }
}
