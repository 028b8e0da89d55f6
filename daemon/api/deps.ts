// The parts of the daemon that its servers use, in five groups. Each consumer picks only the members that it needs.
import type { DocumentKind, InviteToken, Millis, Recovery, RecoveryDraft, Statement } from '../../protocol/index.ts'
import type { ImageStore } from '../../rollout/index.ts'
import type { LogTap } from '../base/log.ts'
import type { DataDir } from '../base/state/index.ts'
import type { Audit, Auditor } from '../cluster/audit/index.ts'
import type { Checkup } from '../cluster/checkup/index.ts'
import type { Happenings } from '../cluster/event-bus.ts'
import type { Events } from '../cluster/events/index.ts'
import type { Members } from '../cluster/members/index.ts'
import type { Queries } from '../cluster/queries/index.ts'
import type { Labels, Trust } from '../cluster/trust/index.ts'
import type { Config } from '../config/index.ts'
import type { Keeping } from '../host/drift/index.ts'
import type { EvidenceKeeper } from '../host/evidence/index.ts'
import type { Handlers } from '../host/handlers/index.ts'
import type { Logs } from '../host/logs/index.ts'
import type { Promises } from '../host/promises/index.ts'
import type { Secrets } from '../host/secrets/index.ts'
import type { Images, Retention, Scrub } from '../images/index.ts'
import type { Keeper, Orders } from '../images/replicas/index.ts'
import type { Pushes } from '../images/tags/index.ts'
import type { Groups, Plans } from '../ledger/index.ts'
import type { Network } from '../network/index.ts'
import type { AppPeers } from '../rollout/apps/index.ts'
import type { KeepOrders, Reboots, Rollouts } from '../rollout/index.ts'

export interface NodeDeps {
  readonly config: Config
  readonly version: string
  readonly startedAt: Millis
  readonly dataDir: DataDir
  readonly logTap: LogTap
  labels(): Labels
  now(): Millis
  /** The addresses that the API listens on. */
  api(): readonly string[]
  /** SHA-256 of the API's TLS certificate. */
  apiFingerprint(): string | undefined
  /** Starts a shutdown. With `leave`, the node leaves the fleet first. */
  requestStop(options: { leave: boolean }): void
}

export interface ClusterDeps {
  readonly trust: Trust
  readonly network: Network
  readonly queries: Queries
  readonly checkup: Checkup
  readonly happenings: Happenings
  readonly audit: Audit
  readonly auditor: Auditor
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
  readonly keeper: Keeper
  readonly copyOrders: Orders
  readonly retention: Retention
  readonly scrub: Scrub
}

export interface HostDeps {
  readonly handlers: Handlers
  readonly keeping: Keeping
  readonly evidence: EvidenceKeeper
  readonly promises: Promises
  readonly secrets: Secrets
  readonly logs: Logs
}

export interface RolloutDeps {
  readonly groups: Groups
  readonly plans: Plans
  readonly rollouts: Rollouts
  readonly reboots: Reboots
  readonly keepOrders: KeepOrders
  readonly appPeers: AppPeers
  acceptRecovery(statement: Statement<Recovery>): void
  /** Drafts the recovery of a ledger that has lost its quorum. Throws `refused` while a majority of voters answers. */
  draftRecovery(group: string, signal: AbortSignal): Promise<RecoveryDraft>
  /** Throws `refused` while a majority of the ledger's voters answers. */
  assertLost(group: string, signal: AbortSignal): Promise<void>
}

export interface ServerDeps {
  readonly node: NodeDeps
  readonly cluster: ClusterDeps
  readonly images: ImageDeps
  readonly host: HostDeps
  readonly rollouts: RolloutDeps
}
