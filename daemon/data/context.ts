import type { Digest, Manifest, NodeId, Plan, Statement, Use } from '../../protocol/index.ts'
import type { ActionOf, Amount, AppState } from '../../rollout/index.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import type { Driver, ProgramHost } from '../host/drivers/index.ts'
import type { Secrets } from '../host/secrets/index.ts'
import type { Throttles } from '../images/index.ts'
import type { Network } from '../network/index.ts'

/** What the group's ledger says, as far as this host knows. */
export interface DataLedger {
  /** Returns an app's plan of this generation, while its rollout is going forward. */
  activePlan(app: string, generation: number, signal: AbortSignal): Promise<Statement<Plan> | undefined>
  /** Whether a host has a permit for the app's present rollout. It asks the voters. */
  hasBegun(app: string, signal: AbortSignal): Promise<boolean>
  /** Whether the app is placed on a host, or is failing over to it. With `orHasData`, having left data there counts. */
  isPlaced(app: string, node: NodeId, orHasData?: true): Promise<boolean>
  /** The release that the app's hosts should run. */
  target(app: string, signal: AbortSignal): Promise<Manifest | undefined>
}

export type Move = Pick<ActionOf<'move'>, 'id' | 'apps' | 'from' | 'to' | 'isFailover'>
export type Failover = Pick<Move, 'apps' | 'from'>

export interface PlannedMove {
  readonly plan: Statement<Plan>
  readonly to: NodeId
}

/** The moves in the group's ledger. What it returns may be outdated, unless it follows a `read`. */
export interface MoveLedger {
  isKnown(): boolean
  subscribe(listener: () => void): void
  app(name: string): AppState
  /** Asks the voters. Throws `no-quorum`. */
  read(signal: AbortSignal): Promise<void>
  /** Throws `conflict` if the step is refused, and `no-quorum` if its outcome is unknown. */
  propose(step: Omit<ActionOf<'move'>, 'type' | 'now'>, signal: AbortSignal): Promise<void>
  /** Has one entry for each app. */
  underWay(): Move[]
  /** The moves that plans ask of this host now. */
  planned(): PlannedMove[]
  planOf(move: Move): Statement<Plan> | undefined
  /** Throws `unauthorized` unless the plan's signers may use the data of all these apps. */
  assertMayMove(plan: Statement<Plan>, uses: readonly Use[]): void
  /** Leaves out the placement of a plan that is under way. */
  isPlacedNow(app: string, node: NodeId): Promise<boolean>
  /** Whether this host matches the app's placement. */
  matches(app: string): Promise<boolean>
  destinationFor(apps: readonly string[], excluded: readonly NodeId[]): Promise<NodeId | undefined>
  /** The apps whose lease has expired, and that may fail over to a snapshot. */
  expired(): string[]
  /** Undefined unless this host is among the first `turns` that could take over. */
  failoverOf(app: string, turns: number): Promise<Failover | undefined>
  /** The apps that have failed over from this host. */
  lost(): string[]
  /** Whether a release may keep data in a path of the host. */
  writesToHost(manifest: Manifest | undefined): boolean
}

export interface DataLimits {
  readonly minFree: Amount
  /** In bytes a second. */
  readonly uploadLimit?: number | undefined
  readonly downloadLimit?: number | undefined
}

/** The rest of the daemon, as this folder sees it. */
export interface DataContext {
  readonly node: NodeContext
  /** Also reaches members that are not neighbours. */
  readonly network: Network
  readonly hostName: string
  readonly drivers: ReadonlyMap<string, Driver>
  readonly host: Pick<ProgramHost, 'dataDirectory' | 'manifestOf' | 'releaseUsers' | 'dataOwners'>
  readonly secrets: Pick<Secrets, 'resolve' | 'stored' | 'mayHold' | 'redact'>
  readonly throttles: Throttles
  readonly ledger: DataLedger
  readonly moves: MoveLedger
  /** Aborts when the daemon stops. */
  readonly signal: AbortSignal
  limits(): DataLimits
  /** Asks other members if this host lacks it. */
  manifest(image: Digest, signal: AbortSignal): Promise<Manifest | undefined>
  /** Lists the apps that every deployer of this one may deploy too. Undefined if it has no deployer. */
  coDeployed(app: string, image: Digest | undefined, among?: readonly string[]): string[] | undefined
  /** Throws `refused` in a protected group, unless the host consents to an update, or has to this plan. */
  assertConsent(plan: Digest): void
  isUpdating(app: string): boolean
  /** Call when the status of an app's snapshots has changed. */
  onChange(): void
}
