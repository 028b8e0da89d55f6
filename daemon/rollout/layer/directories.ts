import { join } from 'node:path'
import { LAYERS, share, shareWithPrograms } from '../../base/state/index.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import { isRoot, type LayerConfig, stopLostPrograms, stopOrphanedPrograms } from '../../host/drivers/index.ts'
import { storedReleaseLayers } from './release-layers.ts'

/** The layers' directories in the data directory. */
export interface LayerDirectories {
  /**
   * The layers to load at startup: first those declared in fleetd.yaml, then those created by releases. The latter have
   * no `config`.
   */
  readonly initial: readonly (readonly [name: string, config: LayerConfig | undefined])[]
  pathOf(layer: string): string
  /** Gives other OS users access to the layer's directory, if the layer's programs might run as another user. */
  shareIfNeeded(layer: string, config: LayerConfig | undefined): Promise<void>
}

/** Finds the layers on disk, sets their permissions, and stops the programs of layers that no longer exist. */
export async function prepareLayerDirectories(
  { dataDir, random, log }: NodeContext,
  configured: Readonly<Record<string, LayerConfig>>,
  acceptsReleases: boolean,
): Promise<LayerDirectories> {
  await stopLostPrograms(dataDir.path, log)
  const root = join(dataDir.path, LAYERS)
  const released = acceptsReleases
    ? (await storedReleaseLayers(root)).filter(name => configured[name] === undefined)
    : []
  // Older fleetd versions made private files world-readable when unpacking. So deny other users access to a layer that
  // such a version unpacked, unless the layer has a `user` setting.
  const isShared = (name: string): boolean =>
    released.includes(name) || (acceptsReleases && dataDir.acceptsReleases) || 'user' in (configured[name] ?? {})
  if (isRoot() && (acceptsReleases || Object.keys(configured).some(isShared)))
    await shareWithPrograms(dataDir.path, isShared)
  const supervised = Object.entries(configured).flatMap(([name, { driver }]) =>
    driver === 'process' || driver === 'container' ? [name] : [],
  )
  await stopOrphanedPrograms(root, new Set([...supervised, ...released]), { random, log, files: dataDir.spared })

  return {
    initial: [...Object.entries(configured), ...released.map(name => [name, undefined] as const)],
    pathOf: layer => join(root, layer),
    async shareIfNeeded(layer, config) {
      if (isRoot() && (config === undefined || isShared(layer))) await share(join(root, layer))
    },
  }
}
