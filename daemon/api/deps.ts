// The parts of the daemon that its servers use, as a few interfaces. A server or route takes them as `ServerDeps`.
import type { DocumentKind, InviteToken, KeptVote, Millis } from '../../protocol/index.ts'
import type { ImageStore } from '../../rollout/index.ts'
import type { Alerts } from '../alerts/index.ts'
import type { LogTap } from '../base/log.ts'
import type { DataDir } from '../base/state/index.ts'
import type { Audit, Auditor } from '../cluster/audit/index.ts'
import type { CheckupRunner } from '../cluster/checkup/index.ts'
import type { EventBus } from '../cluster/event-bus.ts'
import type { Events } from '../cluster/events/index.ts'
import type { Invites } from '../cluster/invites/index.ts'
import type { Members } from '../cluster/members/index.ts'
import type { Queries } from '../cluster/queries/index.ts'
import type { NodeLabels, Trust } from '../cluster/trust/index.ts'
import type { Config } from '../config/index.ts'
import type { AppData } from '../data/index.ts'
import type { DriftMonitor } from '../host/drift/index.ts'
import type { EvidenceStore } from '../host/evidence/index.ts'
import type { EventHandlers } from '../host/handlers/index.ts'
import type { Logs } from '../host/logs/index.ts'
import type { PrivateNames } from '../host/private-network/index.ts'
import type { HostPromises } from '../host/promises/index.ts'
import type { Secrets } from '../host/secrets/index.ts'
import type { Usage } from '../host/usage/index.ts'
import type { Images, Retention, Scrub, SpareCopies } from '../images/index.ts'
import type { ReplicaOrders, Replicator } from '../images/replicas/index.ts'
import type { Pushes } from '../images/tags/index.ts'
import type { EffectiveLedger, GroupLedgers, Plans, Recoveries, VoterReport } from '../ledger/index.ts'
import type { Network } from '../network/index.ts'
import type { AppPeers } from '../rollout/apps/index.ts'
import type { NodeOrders, Reboots, RequirementsCache, Rollouts } from '../rollout/index.ts'
import type { IngressRunner } from '../rollout/ingress/index.ts'
import type { OneOffs } from '../rollout/jobs/index.ts'

export interface NodeDeps {
  readonly config: Config
  readonly version: string
  readonly startedAt: Millis
  readonly dataDir: DataDir
  readonly logTap: LogTap
  labels(): NodeLabels
  now(): Millis
  /** The addresses that the API listens on. */
  api(): readonly string[]
  /** SHA-256 of the API's TLS certificate. */
  apiFingerprint(): string | undefined
  /** Starts a shutdown. With `leave`, the node leaves the fleet first. */
  requestStop(options: { leave: boolean }): void
  /**
   * Releases this host's permit and hands over its voter roles before leaving. Returns the roles that could not be
   * handed over.
   */
  prepareToLeave(): Promise<readonly KeptVote[]>
  /** Lists the apps whose replicas must move to other hosts before `prepareToLeave` finishes. */
  movingApps(): string[]
  /** The first part of `prepareToLeave`. Returns the apps whose data stays. If it throws, it can be called again. */
  moveData(keepsData?: boolean): Promise<string[]>
  dataProgress(): { readonly apps: string[]; readonly text: string }
  /** Drains the host, stops its programs, then stops the daemon. Resolves with any problems before that last step. */
  shutDown(onStep: (step: string) => void): Promise<readonly string[]>
}

export interface ClusterDeps {
  readonly trust: Trust
  readonly network: Network
  readonly invites: Invites
  readonly queries: Queries
  readonly checkup: CheckupRunner
  readonly eventBus: EventBus
  readonly audit: Audit
  readonly auditor: Auditor
  /** The time that job schedules follow. */
  fleetTime(): Millis
  /** Undefined until the daemon has joined a fleet. */
  members(): Members | undefined
  /** Undefined until the daemon has joined a fleet. */
  events(): Events | undefined
  /** Redeems an invite and starts membership. */
  enter(token: InviteToken): Promise<void>
  acceptPolicy(statement: Uint8Array): Promise<void>
  acceptRevocation(statement: Uint8Array): Promise<void>
  /** Stores a document and gossips it to all members. */
  spread(kind: DocumentKind, statement: Uint8Array): Promise<void>
  changeTags(tags: Readonly<Record<string, string>>): Promise<void>
}

export interface ImageDeps {
  readonly store: ImageStore
  readonly images: Images
  readonly pushes: Pushes
  readonly replicator: Replicator
  readonly copyOrders: ReplicaOrders
  readonly spareCopies: SpareCopies
  readonly retention: Retention
  readonly scrub: Scrub
}

export interface HostDeps {
  readonly handlers: EventHandlers
  readonly drift: DriftMonitor
  readonly evidence: EvidenceStore
  readonly promises: HostPromises
  readonly secrets: Secrets
  readonly logs: Logs
  readonly usage: Pick<Usage, 'ask' | 'current' | 'disks'>
  readonly oneOffs: OneOffs
  readonly data: Pick<AppData, 'list' | 'verifyCopies' | 'statuses'>
  readonly privateNames?: PrivateNames | undefined
}

export interface RolloutDeps {
  readonly groups: GroupLedgers
  readonly localLedgers: () => ReadonlyMap<string, EffectiveLedger>
  readonly plans: Plans
  readonly rollouts: Rollouts
  readonly reboots: Reboots
  readonly nodeOrders: NodeOrders
  readonly appPeers: AppPeers
  readonly ingress: IngressRunner
  readonly requirements: RequirementsCache
  readonly reportVoters: VoterReport
  readonly recoveries: Recoveries
}

export interface ServerDeps {
  readonly node: NodeDeps
  readonly cluster: ClusterDeps
  readonly images: ImageDeps
  readonly host: HostDeps
  readonly rollouts: RolloutDeps
  readonly alerts: Pick<Alerts, 'list' | 'notifications'>
}
