import { AGENT_LAYER, capabilitiesOf, type Digest, isReachable, type MemberView } from '../../../protocol/index.ts'
import { byText } from '../../apps/deploy/preflight.ts'
import { isOlder } from '../../version.ts'

export type Host = Pick<MemberView, 'id' | 'name' | 'group' | 'status' | 'version' | 'features' | 'layers'>

/** The fleetd to roll out. */
export interface Target {
  readonly digest: Digest
  readonly version: string
  /** The architecture of the bundled Node binary. Undefined if the package has none. */
  readonly architecture: string | undefined
}

/** A host's state relative to the upgrade. Only `outdated` hosts are upgraded. */
export type Verdict = 'current' | 'outdated' | 'newer' | 'unreachable' | 'no-layer' | 'other-architecture'

export const agentLayerOf = ({ layers }: Pick<Host, 'layers'>): Host['layers'][number] | undefined =>
  layers.find(({ layer }) => layer === AGENT_LAYER)

export function hasOtherArchitecture(host: Host, { architecture }: Target): boolean {
  const own = capabilitiesOf(host).agentArchitecture
  return own !== undefined && architecture !== undefined && own !== architecture
}

/**
 * Whether the host can upgrade fleetd through an agent layer. fleetd 0.1 does not advertise this feature, so for such a
 * host, check whether the layer named AGENT_LAYER runs a fleetd image.
 */
const hasAgentLayer = (host: Host): boolean =>
  capabilitiesOf(host).announcesAgentLayer
    ? capabilitiesOf(host).agentArchitecture !== undefined
    : agentLayerOf(host)?.version?.startsWith('fleetd:') === true

export function verdictOf(host: Host, target: Target, force: boolean): Verdict {
  if (!isReachable(host)) return 'unreachable'
  const digest = agentLayerOf(host)?.digest ?? null
  if (digest === target.digest) return 'current'
  const isSameVersion = host.version === target.version
  if (!hasAgentLayer(host)) return isSameVersion ? 'current' : 'no-layer'
  if (hasOtherArchitecture(host, target)) return isSameVersion ? 'current' : 'other-architecture'
  if (force) return 'outdated'
  // A fleetd installed from a package has no image digest, so only its version can be compared.
  if (digest === null && isSameVersion) return 'current'
  return isOlder(target.version, host.version) ? 'newer' : 'outdated'
}

export const isUnfit = (verdict: Verdict): boolean => verdict === 'no-layer' || verdict === 'other-architecture'

function obstacleOf(host: Host, verdict: Verdict, { version, architecture }: Target): string {
  switch (verdict) {
    case 'no-layer':
      return 'the host has no agent layer, so it cannot self-upgrade; install the package there, or enable self-upgrade: start fleetd with fleetd-launcher and remove any "agentLayer: false" setting'
    case 'other-architecture':
      return `the host is ${capabilitiesOf(host).agentArchitecture} but the package is for ${architecture}; upgrade group ${host.group} separately with --group, or install a matching package on the host`
    case 'newer':
      return `fleetd ${host.version} is newer than ${version}; give a newer package, or --force to downgrade`
    default:
      return `the host was skipped because its status is ${host.status}; run the upgrade again when it returns`
  }
}

/** Explains why hosts cannot be upgraded, with one `HOSTS: REASON` line per distinct reason. */
export function describeObstacles(hosts: readonly Host[], target: Target, force: boolean): string[] {
  const textOf = (host: Host): string => obstacleOf(host, verdictOf(host, target, force), target)
  return byText(hosts.map(host => ({ name: host.name, text: textOf(host) })))
}
