// What members can do. Only this file knows the names of the features that they announce.

/** A ledger lists this in its `requires` while a stack deploy is unfinished. */
export const STACKS_FEATURE = 'stacks'
/** A ledger lists this in its `requires` while an app is exclusive or moving. */
export const MOVES_FEATURE = 'moves'

/** The features that this fleetd announces. fleetd 0.1 announces none. */
export const FEATURES = [
  'releases',
  'converge',
  'signed-orders',
  'critical-fields',
  'invites',
  'close-epoch',
  'app-ledger',
  'jobs',
  'deltas',
  'app-data',
  'milestones',
  'retains-targets',
  'supersede',
  'private-network',
  'domains',
  STACKS_FEATURE,
  'snapshots',
  MOVES_FEATURE,
  'operations',
  'metered',
] as const

/** Announced in addition by a host whose settings allow releases. */
export const RUNS_RELEASES = 'runs-releases'

const AGENT_PREFIX = 'agent:'

/** Announced in addition by a host that has an agent layer, because health reports omit it until it is in use. */
export const agentFeature = (architecture: string): string => `${AGENT_PREFIX}${architecture}`

/** The feature that announces each capability. */
const FEATURE_FOR = {
  // Since fleetd 0.2.
  understandsReleases: 'releases',
  understandsDeployers: 'releases',
  announcesAgentLayer: 'releases',
  answersAboutApps: 'releases',
  confirmsLayers: 'releases',
  sendsLogs: 'releases',
  holdsSecrets: 'releases',
  keepsSpareCopies: 'releases',
  servesPatches: 'releases',
  readsBundleFormat2: 'releases',
  sortsAddresses: 'releases',
  takesVoterOffers: 'releases',
  catchesUp: 'converge',
  forwardsSignedOrders: 'signed-orders',
  proposesForMembers: 'signed-orders',
  runsTimersOfOtherGroups: 'signed-orders',
  tracksInvites: 'invites',
  // Since fleetd 0.3.
  closesEpochs: 'close-epoch',
  readsPerAppLedger: 'app-ledger',
  reclaimsPermits: 'app-ledger',
  announcesReleaseSetting: 'app-ledger',
  runsJobs: 'jobs',
  takesDeltas: 'deltas',
  takesImageHints: 'deltas',
  pushesProgress: 'deltas',
  confirmsHealthReports: 'deltas',
  // After fleetd 0.3.
  tracksAppData: 'app-data',
  followsMilestones: 'milestones',
  retainsTargets: 'retains-targets',
  supersedesRollouts: 'supersede',
  takesRevocationsWithPolicy: 'supersede',
  joinsPrivateNetwork: 'private-network',
  servesDomains: 'domains',
  deploysStacks: STACKS_FEATURE,
  holdsSnapshots: 'snapshots',
  movesData: MOVES_FEATURE,
  sendsAlerts: 'operations',
  reportsUsage: 'operations',
  runsExec: 'operations',
  runsJobsOnRequest: 'operations',
  stopsApps: 'operations',
  healsApps: 'operations',
  servesMeteredHosts: 'metered',
  // Set by the host's administrator.
  acceptsReleases: RUNS_RELEASES,
} as const satisfies Record<string, (typeof FEATURES)[number] | typeof RUNS_RELEASES>

export type Capability = keyof typeof FEATURE_FOR

export interface Capabilities extends Readonly<Record<Capability, boolean>> {
  /** The CPU architecture of a member that can upgrade its fleetd through an agent layer. */
  readonly agentArchitecture: string | undefined
}

/** A member, as a daemon or the API lists it. The API of fleetd 0.1 leaves `features` out. */
interface Announcer {
  readonly features?: readonly string[] | undefined
}

const NO_FEATURES: readonly string[] = []
// A member's list stays the same object until it signs a new record, so loops over all members allocate nothing.
const parsed = new WeakMap<readonly string[], Capabilities>()

function parse(features: readonly string[]): Capabilities {
  const flags = Object.entries(FEATURE_FOR).map(([capability, feature]) => [capability, features.includes(feature)])
  const agentArchitecture = features.find(feature => feature.startsWith(AGENT_PREFIX))?.slice(AGENT_PREFIX.length)
  return { ...(Object.fromEntries(flags) as Record<Capability, boolean>), agentArchitecture }
}

/** What one member can do. An unknown member can do nothing. */
export function capabilitiesOf(member: Announcer | undefined): Capabilities {
  const features = member?.features ?? NO_FEATURES
  if (!parsed.has(features)) parsed.set(features, parse(features))
  return parsed.get(features)!
}

/** Like a negated `capabilitiesOf`, but gives an unknown member the benefit of the doubt. */
export const isKnownToLack = (member: Announcer | undefined, capability: Capability): boolean =>
  member !== undefined && !capabilitiesOf(member)[capability]

/** What a set of members can do together. */
export interface GroupCapabilities<Member> {
  allHave(capability: Capability): boolean
  lacking(capability: Capability): Member[]
}

function groupOf<Member>(
  members: readonly Member[],
  lacks: (member: Member, capability: Capability) => boolean,
): GroupCapabilities<Member> {
  return {
    allHave: capability => !members.some(member => lacks(member, capability)),
    lacking: capability => members.filter(member => lacks(member, capability)),
  }
}

/** What a group or the whole fleet can do. Members that have left do not count. */
export const capabilitiesOfMembers = <Member extends Announcer & { readonly status: string }>(
  members: readonly Member[],
): GroupCapabilities<Member> =>
  groupOf(members, (member, capability) => member.status !== 'left' && isKnownToLack(member, capability))

/** What a ledger's voters can do. A voter counts even if it has left, but not if the directory does not know it. */
export const capabilitiesOfVoters = <Id>(
  voters: readonly Id[],
  directory: { find(voter: Id): Announcer | undefined },
): GroupCapabilities<Id> => groupOf(voters, (voter, capability) => isKnownToLack(directory.find(voter), capability))

/** Whether a member has all that a ledger `requires` of its voters. */
export const hasFeatures = ({ features = [] }: Announcer, required: readonly string[]): boolean =>
  required.every(name => features.includes(name))

/** The names in a ledger's `requires` that this fleetd does not know. */
export const unknownFeatures = (required: readonly string[]): string[] =>
  required.filter(name => !(FEATURES as readonly string[]).includes(name))
