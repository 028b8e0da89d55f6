import type { Logger } from 'pino'
import type { Digest, Health, LayerState, Millis, NodeId, Plan, Random, Statement } from '../../../protocol/index.ts'
import type { AppState, HostLabels, Intent, LedgerValue, ReplacementStrategy } from '../../../rollout/index.ts'
import type { AuditWriter } from '../../cluster/audit/index.ts'
import type { AppData } from '../../data/index.ts'
import type { Driver } from '../../host/drivers/index.ts'
import type { EffectiveLedger, FollowedLedger } from '../../ledger/index.ts'
import type { HostLock, LockMode } from '../host-lock.ts'
import type { Downtime } from '../maintenance/downtime.ts'
import type { Leases } from '../placement/leases.ts'
import type { Consents } from './consents.ts'
import type { DataGate } from './data-gate.ts'
import type { LayerEvidence } from './evidence.ts'
import type { LayerImages } from './images.ts'
import type { IntentStore } from './intent-store.ts'
import type { LayerMembers } from './members.ts'

/** The collaborators of one layer. */
export interface LayerInit {
  /** True for the built-in agent layer, which is omitted from the host's reports until the layer has an image. */
  readonly isBuiltIn?: boolean
  readonly strategy: ReplacementStrategy
  /**
   * `exclusive` if replacing the layer restarts the daemon or terminates the host; `system` if it may reboot the host.
   */
  readonly lockMode?: Exclude<LockMode, 'shared'> | undefined
  readonly layer: string
  readonly node: NodeId
  readonly driver: Driver
  readonly ledger: FollowedLedger
  readonly images: LayerImages
  readonly members: LayerMembers
  readonly evidence: LayerEvidence
  readonly dataGate?: DataGate
  readonly appData?:
    | Pick<
        AppData,
        | 'planSnapshots'
        | 'planRestores'
        | 'settleMoves'
        | 'beforeInstall'
        | 'admit'
        | 'statuses'
        | 'problems'
        | 'isLoadingDump'
      >
    | undefined
  readonly leases?: Pick<Leases, 'admit'> | undefined
  readonly consents: Pick<Consents, 'current'>
  readonly intents: IntentStore
  readonly hostLock: HostLock
  readonly host: LayerHost
  readonly note: AuditWriter
  /** The trusted clock, used to check expiry times and rollout windows. */
  readonly now: () => Millis
  /** A monotonic clock for deadlines and retries. Defaults to `now`. */
  readonly steady?: () => Millis
  readonly random: Random
  readonly log: Logger
}

/** The rest of the host, as one layer sees it. */
export interface LayerHost {
  readonly name: string
  readonly zone: string
  /** The image that each other layer runs. */
  siblings(): Readonly<Record<string, Digest | null>>
  /** Returns the health of this host's other layers, with null for a layer that runs nothing. */
  siblingsHealth(): Readonly<Record<string, { health: Health; reason: string } | null>>
  /** Drains every app before a reboot, and resumes the apps afterwards. */
  readonly downtime: Pick<Downtime, 'drain' | 'resume' | 'isQuiet' | 'waitingFor'>
  /** The apps that go down with the host. */
  apps(): readonly string[]
  /** Resolves when no client is directed to the layer's services any more. */
  quiesce(signal: AbortSignal): Promise<void>
  /** The layer's status or health has changed. */
  onChange(): void
  /** Called when the layer's health changes, because a new system image is judged by the health of the other layers. */
  onHealth(): void
  /** Called when the layer has switched images, which other layers may have been waiting for. */
  onFlip(): void
  /** Resolves when the host's replicas run elsewhere, or could not be moved. */
  beforeLeave(): Promise<void>
  stay(): void
  /** A successor has replaced this host, which is about to be terminated. */
  onRetired(): void
}

/** A ledger's state, as passed to the layers that follow that ledger. */
export interface ObservedLedger extends EffectiveLedger {
  /**
   * This host's name and tags, for matching plans' selectors. Omitted for a local ledger, where only the current plan
   * applies.
   */
  readonly host?: HostLabels
  /**
   * If every host of the rollout's current stage is gone, another host tries the image instead. Returns the absent host
   * that this host should stand in for, if any.
   */
  standIn?(app: AppState, plan: Plan): NodeId | undefined
}

export interface ObservedLedgers {
  /** The local ledgers, plus the group's ledger if known. */
  readonly all: readonly ObservedLedger[]
  /** Returns the ledger that a layer follows. */
  of(layer: string): ObservedLedger | undefined
}

/** The state shared by a layer's components. Only layer.ts and steps.ts modify this state. */
export interface SharedLayerState {
  state: LayerState
  /** The persisted record of the operation that the layer is performing under its permit. */
  intent: Intent | null
  /** The last known value of the ledger. */
  value: LedgerValue | undefined
  /** The current rollout plan for this layer's app. */
  plan: Statement<Plan> | undefined
  /** Looks up a plan by id among the current and past rollouts in the ledger. */
  planOf(id: Digest): Statement<Plan> | undefined
  /**
   * Extra fields for ledger proposals. If this node has taken another host's place in the plan, `seat` is that host.
   */
  position: { readonly seat?: NodeId }
}
