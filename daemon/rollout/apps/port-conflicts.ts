import {
  configuredWorkload,
  expandRun,
  isLocalAddress,
  type LayerConfig,
  type PortUser,
  type ProgramHost,
  releaseWorkload,
  sharedPort,
} from '../../host/drivers/index.ts'
import type { LayerView } from '../layer/layer.ts'

interface Neighbours {
  readonly layers: readonly LayerView[]
  readonly configured: Readonly<Record<string, LayerConfig>>
  readonly host: Pick<ProgramHost, 'manifestOf' | 'variables'>
}

/** Returns an error message if another layer on this host already uses one of the release's ports. */
export async function portConflict(
  candidate: PortUser,
  { layers, configured, host }: Neighbours,
): Promise<string | undefined> {
  const variables = await host.variables()
  const expanded = ({ runtime, run }: PortUser): PortUser => ({ runtime, run: expandRun(run, variables) })
  for (const each of layers) {
    const { layer, digest, health, completed } = each.status()
    // Skip unhealthy apps. If two apps already claim one port, the failing one must not block deploys of the other.
    if (digest === null || health !== 'passing' || completed === 'stopped') continue
    const other = workloadOf(configured[layer], host.manifestOf(digest))
    const port = other && sharedPort(expanded(candidate), expanded(other), isLocalAddress)
    if (port !== undefined)
      return `app ${layer} already uses port ${port}; choose a different port, or undeploy ${layer}`
  }
  return undefined
}

function workloadOf(
  config: LayerConfig | undefined,
  manifest: ReturnType<ProgramHost['manifestOf']>,
): PortUser | undefined {
  if (config === undefined || manifest?.release?.undeploy !== undefined)
    return manifest?.release && releaseWorkload(manifest.kind, manifest.release)
  return config.driver === 'process' || config.driver === 'container' ? configuredWorkload(config) : undefined
}
