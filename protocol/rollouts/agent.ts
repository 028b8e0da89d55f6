// Definitions that fleetd and fleetctl share for the agent layer, through which fleetd upgrades itself.
import type { Manifest } from '../images/manifest.ts'

/**
 * The name of the layer that holds fleetd itself when fleetd-launcher starts it. Deployers cannot be granted this
 * layer.
 */
export const AGENT_LAYER = 'agent'
/** The label that gives the CPU architecture of a fleetd image, as a value of Node's `process.arch`. */
export const ARCHITECTURE_LABEL = 'architecture'

/** Explains why an image cannot run as fleetd on a host of this architecture. Undefined if it can. */
export function agentImageProblem(
  { release, labels }: Pick<Manifest, 'release' | 'labels'>,
  architecture: string,
): string | undefined {
  if (release !== undefined) return 'the image is the release of an app, but this layer is reserved for fleetd'
  const builtFor = labels[ARCHITECTURE_LABEL] ?? architecture
  return builtFor === architecture ? undefined : `the image is built for ${builtFor}, but this host is ${architecture}`
}
