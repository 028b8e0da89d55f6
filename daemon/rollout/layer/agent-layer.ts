import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { AGENT_LAYER, agentFeature, LIMITS } from '../../../protocol/index.ts'
import { LAYERS } from '../../base/state/index.ts'
import { type LayerConfig, layerSchema } from '../../host/drivers/index.ts'
import type { HostConfig } from '../host-config.ts'

/**
 * The layer through which rollouts upgrade fleetd itself, available if fleetd-launcher started the daemon. Like an
 * app's layer, it is not created or listed on a host until the group's ledger assigns an image to the layer.
 */
export type BuiltInAgent =
  | { readonly config: LayerConfig; readonly isInUse: boolean; readonly warning?: undefined }
  | { readonly config?: undefined; readonly warning?: string }

/**
 * Decides whether this host gets the built-in agent layer. `launcher` is the directory that was passed to
 * fleetd-launcher, and `apps` are the layers that hold a release.
 */
export function builtInAgent(
  { dataDir, agentLayer, layers }: HostConfig,
  launcher: string | undefined,
  apps: readonly string[],
): BuiltInAgent {
  // A `machine` layer also rules out the built-in agent layer, because the machine image includes fleetd.
  const isConfigured = Object.values(layers).some(({ driver }) => driver === 'agent' || driver === 'machine')
  if (launcher === undefined || agentLayer === false || isConfigured) return {}
  const without = (why: string): BuiltInAgent => ({ warning: `"fleetctl upgrade" cannot upgrade this host: ${why}` })
  if (AGENT_LAYER in layers || apps.includes(AGENT_LAYER))
    return without(`the layer name "${AGENT_LAYER}" is reserved for upgrading fleetd; rename that layer`)
  if (Object.keys(layers).length >= LIMITS.layers)
    return without(
      `the host already has the maximum of ${LIMITS.layers} layers; remove one to make room for the agent layer`,
    )
  const directory = resolve(dataDir, LAYERS, AGENT_LAYER)
  if (resolve(launcher) !== directory)
    return without(
      `fleetd-launcher was started with the wrong directory, ${launcher}; start it with ${directory} instead`,
    )
  const isInUse = ['slots', 'slots.json'].some(name => existsSync(join(directory, name)))
  return { config: layerSchema.parse({ driver: 'agent' }), isInUse }
}

/** Returns the feature flags that advertise this host's agent layer, whether built in or declared in fleetd.yaml. */
export const agentFeatures = ({ layers }: HostConfig, { config }: BuiltInAgent): string[] =>
  (config ?? layers[AGENT_LAYER])?.driver === 'agent' ? [agentFeature(process.arch)] : []
