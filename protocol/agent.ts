// The layer in which fleetd replaces itself, as daemons and fleetctl must both understand it.
import type { Manifest } from './manifest.ts'

/** The name of the layer that a daemon has when fleetd-launcher started it. No deployer grant covers it. */
export const AGENT_LAYER = 'agent'
/** The label that names the processor of an image of fleetd, in the terms of Node's `process.arch`. */
export const ARCHITECTURE_LABEL = 'architecture'

const FEATURE_PREFIX = 'agent:'

/** The feature that a member announces if it has the agent layer. It reports the layer only once that is in use. */
export const agentFeature = (architecture: string): string => `${FEATURE_PREFIX}${architecture}`

/** The architecture of a member with the agent layer. Undefined if it announces no such layer. */
export const agentArchitectureOf = (features: readonly string[] = []): string | undefined =>
  features.find(feature => feature.startsWith(FEATURE_PREFIX))?.slice(FEATURE_PREFIX.length)

/** Why an image cannot be the fleetd of a host with this architecture, if so. */
export function agentImageProblem(
  { release, labels }: Pick<Manifest, 'release' | 'labels'>,
  architecture: string,
): string | undefined {
  if (release !== undefined) return 'it is the release of an app, and this layer is fleetd itself'
  const builtFor = labels[ARCHITECTURE_LABEL] ?? architecture
  return builtFor === architecture ? undefined : `it is for ${builtFor}, and this host is ${architecture}`
}
