import {
  type Dependencies,
  type Digest,
  LIMITS,
  type Millis,
  type NodeId,
  type Placement,
  type RolloutPhase,
  type RunResult,
  type Selector,
  type StackPhase,
  type StepState,
} from '../../../protocol/index.ts'

/**
 * What a permit is for.
 * - `replace`, `revert`: a step of a rollout or of its rollback.
 * - `renew`: outside a rollout, the node catches up with the group's image or reinstalls its current one.
 * - `reboot`, `drain`: the whole host goes out of service.
 * - `recover`: only reserves budget. After a ledger recovery, each node that might be down holds one until it is in
 *   service.
 */
export type PermitKind = 'replace' | 'revert' | 'renew' | 'reboot' | 'drain' | 'recover'

/** Whether a permit is for a drain or reboot. A layer may neither use nor release such a permit. */
export const isHostPermit = ({ kind }: Pick<Permit, 'kind'>): boolean => kind === 'reboot' || kind === 'drain'

/** Whether a permit or permit request takes down the whole host. A host with such a permit can hold no other. */
export const coversHost = ({ app, apps }: Pick<Permit, 'app' | 'apps'>): boolean =>
  app === undefined || apps !== undefined

/**
 * Whether a permit was counted against the budgets of all `needed` apps. This can be false after a lost reply: the
 * retry gets the original permit, but the host may have started another app in between.
 */
export const coversApps = (permit: Pick<Permit, 'app' | 'apps' | 'moreApps'>, needed: readonly string[]): boolean =>
  needed.every(
    each => each === permit.app || (permit.apps === undefined ? permit.app === undefined : listsApp(permit, each)),
  )

export const listsApp = ({ apps, moreApps }: Pick<Permit, 'apps' | 'moreApps'>, app: string): boolean =>
  apps?.includes(app) === true || moreApps?.includes(app) === true

/** Splits a host's apps into the fields of its permit. */
export const permitApps = (apps: readonly string[]): Pick<Permit, 'apps' | 'moreApps'> =>
  apps.length <= LIMITS.listedLayers
    ? { apps }
    : { apps: apps.slice(0, LIMITS.listedLayers), moreApps: apps.slice(LIMITS.listedLayers) }

/** A host's right to be down. Permits never expire, because a vanished holder must still count against the budget. */
export interface Permit {
  /** A fencing token: increasing, and never reused within a ledger. */
  readonly token: number
  readonly node: NodeId
  /** The holder's name, kept for display in case the holder drops out of the member list. */
  readonly name?: string | undefined
  readonly zone: string
  readonly kind: PermitKind
  readonly generation: number
  /** The proposer's wall clock at the grant. For display only. */
  readonly since: Millis
  /** For a `reboot` permit: which client on the host holds it. Only that client may release the permit. */
  readonly holder?: string | undefined
  /** If this node takes the place of a host that is listed in the rollout's plan, the id of that host. */
  readonly seat?: NodeId | undefined
  /** The app that the node is updating under this permit. */
  readonly app?: string | undefined
  /**
   * The apps that a drain, reboot or system update takes down. If both `app` and `apps` are absent, all apps go down.
   */
  readonly apps?: readonly string[] | undefined
  /** The rest of `apps`. fleetd 0.3 could not read a ledger with a longer list. */
  readonly moreApps?: readonly string[] | undefined
}

/** The group-wide fields of a ledger, common to all formats. */
export interface Register {
  readonly group: string
  /** Incremented by every transition. Used to tell which of two gossiped values is newer. */
  readonly version: number
  /**
   * The sequence number of the voter set. Each epoch is a separate register that starts from the previous epoch's last
   * value.
   */
  readonly epoch: number
  readonly voters: readonly NodeId[]
  /** The voters of the next epoch, or null while this epoch is open. Once set, this epoch's value cannot change. */
  readonly successors: readonly NodeId[] | null
  /** The generation and id of the newest plan of any app; 0 and null before the first plan. */
  readonly generation: number
  readonly plan: Digest | null
  readonly nextToken: number
  readonly permits: readonly Permit[]
  /** Images that failed in this group. They are not activated again without `force`. */
  readonly denied: readonly Digest[]
  /** Written-off nodes, which get no permit unless they are readmitted. */
  readonly fenced: readonly NodeId[]
  /**
   * Short fingerprints of the oldest entries of `denied` and `fenced`, moved here when those lists are full. Use
   * `isDenied` and `isWrittenOff`, which check this field too. fleetd 0.1 drops the field when it writes the ledger.
   */
  readonly overflow?: { readonly denied: Uint8Array; readonly fenced: Uint8Array } | undefined
  /**
   * When each recent `node readmit` order was signed, oldest first. Used to reject replays of older write-off and
   * readmit orders for those nodes.
   */
  readonly readmitted?: readonly { readonly node: NodeId; readonly signedAt: Millis }[] | undefined
  /** Features that a daemon must support to change this value. A newer fleetd adds those that are unsafe to ignore. */
  readonly requires?: readonly string[] | undefined
  /** Wall clock of the last grant, release or phase change. */
  readonly progressAt: Millis
}

/** A rollout's progress. It stores the plan's digest instead of the plan and roster, to keep the ledger small. */
export interface Progress {
  readonly generation: number
  readonly plan: Digest | null
  readonly phase: RolloutPhase
  /**
   * Whether the plan has `coordination: local`. If so, its nodes take no permits from the group's ledger, and the next
   * plan does not wait for those nodes.
   */
  readonly local: boolean
  /** The phase that `resume` restores. Null unless the rollout is paused. */
  readonly resumeTo: 'canary' | 'rolling' | 'soaking' | 'reversing' | null
  /** The index of the current stage (see `stagesOf`). */
  readonly wave: number
  /** When the soak ends, by the proposer's clock. A voter that saw the soak begin uses its own timer instead. */
  readonly soakUntil: Millis
  /** Bitmaps of the updated and the failed hosts, indexed by position in the plan's roster. */
  readonly ok: Uint8Array
  readonly failed: Uint8Array
  /** A bitmap of the plan's hosts that the rollout does not wait for, because they were written off or are gone. */
  readonly writtenOff: Uint8Array
  /** The signing times of the orders applied in this generation, used to reject replays. */
  readonly orders?: readonly Millis[] | undefined
  /** Wall clock of the last grant, release or phase change, for the progress deadline. */
  readonly progressAt: Millis
}

/** A rollout's progress, plus the permits, denied images and written-off nodes that affect it. */
export type RolloutState = Progress & Pick<Register, 'permits' | 'denied' | 'fenced' | 'overflow'>

/**
 * Why a rollout is in its phase. `detail` is free text from an operator or a host, for display only. With
 * `stack-failed` it names the app that failed.
 */
export interface Reason {
  readonly code:
    | 'operator'
    | 'soaking'
    | 'stalled'
    | 'host-failed'
    | 'hosts-lost'
    | 'no-host'
    | 'pre-deploy-failed'
    | 'stack-failed'
  readonly node?: NodeId | undefined
  readonly detail: string
  /** How the pre-deploy command ended. */
  readonly result?: RunResult | undefined
}

/** One run of a job. Its timestamps come from the proposer's clock. */
export interface JobRun {
  /**
   * The run's scheduled time. A pre-deploy command has no schedule, and uses its rollout's generation number instead.
   * For a manual run, it is the time of the request.
   */
  readonly due: number
  /** Set if an operator asked for the run. It stands for no scheduled time. */
  readonly manual?: true | undefined
  readonly node: NodeId
  /** A random id that the host sent when it asked to start this run, so that it can recognise the run as its own. */
  readonly id: number
  /** How long the command may run, in milliseconds. */
  readonly timeout: number
  readonly since: Millis
  readonly end: (RunResult & { readonly at: Millis }) | null
}

export interface Job {
  readonly name: string
  /** The job's schedule, and the due time of the first run claimed under it. Used to find missed runs. */
  readonly schedule: string
  readonly scheduledFrom: number
  /** Ranges that cover the scheduled time (`due`) of every run that a host has taken, so that no run is taken twice. */
  readonly used: readonly (readonly [from: number, to: number])[]
  /** The most recent runs, in the order in which the ledger granted them. */
  readonly runs: readonly JobRun[]
}

/** One generation in a history. */
export interface HistoryEntry<R = Reason> {
  readonly generation: number
  readonly plan: Digest
  readonly layer: string
  readonly image: Digest
  /** `name:version`, for display. */
  readonly version: string
  readonly since: Millis
  /** How the generation ended. Null for the current rollout. */
  readonly end: {
    readonly phase: RolloutPhase
    readonly reason: R
    readonly ok: number
    readonly failed: number
    readonly at: Millis
  } | null
}

/** The part of a plan that decides which hosts should run its image. */
export interface Terms {
  readonly generation: number
  readonly plan: Digest
  readonly image: Digest
  /** The plan's tag selector. Null if the plan applies only to the hosts that it lists. */
  readonly select: Selector | null
  readonly force: boolean
  readonly reversible: boolean
  readonly isRestart: boolean
  /**
   * When a plan with `coordination: local` expires; null for other plans. Hosts run such a plan by themselves, so its
   * rollout can count as done before any has updated. The expiry therefore still applies after the rollout has ended.
   */
  readonly expires: Millis | null
}

/** Keeps hosts on their current image until an operator decides whether to roll forward or back. */
export interface Hold {
  readonly cause: 'aborted' | 'recovered' | 'plan-unknown'
  readonly generation: number
  /**
   * The host selectors of the plans that have ended since this `Hold` was set. Hosts that match one may change image
   * again.
   */
  readonly lifted: readonly Selector[]
  /**
   * Irreversible images of aborted rollouts. A host keeps running such an image until a later plan updates the host.
   */
  readonly irreversible: readonly Digest[]
}

/** The image that hosts should run between rollouts, and the hosts to which that applies. */
export interface Target {
  readonly image: Digest
  /** The completed plans for the image, oldest first. Each host follows the newest plan that selects that host. */
  readonly scopes: readonly Terms[]
  /**
   * The plans rolled back since this target was set. A host that still runs such a plan's image returns to the target.
   */
  readonly undone: readonly Pick<Terms, 'generation' | 'plan' | 'image'>[]
  readonly hold: Hold | null
}

/** How many hosts of an app may be down between rollouts, in total and per zone. */
export interface Budget {
  readonly hosts: number
  readonly perZone: number | null
}

export const MAX_FAILED_ON = 8

/** A host with data of an app. The name is kept for when the host is no longer listed. */
export interface DataHost {
  readonly node: NodeId
  readonly name: string
  /** See `LayerData`. */
  readonly hidden?: true | undefined
}

/** Where an app's data is. Read it through `dataRecordOf`, which adds what has happened since. */
export interface DataRecord {
  /** The record takes account of the rollouts up to this generation. */
  readonly generation: number
  /** The host with the oldest data comes first. */
  readonly hosts: readonly DataHost[]
}

/** The moves of an app with its data. Apps that share a volume move together, under one id. */
export interface Moves {
  /** The id of the newest move. */
  readonly last: number
  /** Set while that move is neither committed nor cancelled. */
  readonly current?: { readonly from: NodeId; readonly to: NodeId; readonly isFailover?: true | undefined } | undefined
  /** The hosts that got the app by a move, each with that move's id, old host and time. */
  readonly arrived: readonly {
    readonly node: NodeId
    readonly id: number
    readonly from: NodeId
    readonly at: Millis
  }[]
  /** The hosts that the app has failed over from, which may have newer data. */
  readonly lost?: readonly NodeId[] | undefined
}

export interface Lease {
  readonly holder: NodeId | null
  /** Grows with each change, a renewal too. */
  readonly count: number
  /** How long after a change the voters may end the lease. */
  readonly ms: number
  /** The last holder, if it neither renewed nor released the lease. */
  readonly expiredOn?: NodeId | undefined
}

/**
 * The ledger's state for one app, or one layer declared in fleetd.yaml, including its newest rollout. The phase is
 * `idle` once that rollout has moved into `history`.
 */
export interface App extends Progress {
  readonly layer: string
  /** The image that hosts should run between rollouts. Null until a rollout has completed. */
  readonly target: Target | null
  readonly budget: Budget
  readonly placement: Placement | null
  /**
   * The hosts that run the app, if its placement sets `replicas`. While a replica moves, both the old and the new host
   * are listed.
   */
  readonly assignment: readonly NodeId[] | null
  /**
   * The hosts to which the current plan assigns replicas. Empty if the plan does not change the placement, and null if
   * the new placement does not set `replicas`.
   */
  readonly incoming: readonly NodeId[] | null
  /** The app's placement before an undeploy. Kept so that rolling back does not start the app on every host. */
  readonly undeployedFrom: Pick<App, 'placement' | 'assignment'> | null
  readonly reason: Reason
  readonly terms: Terms | null
  /** The app's target before the current rollout started, which a rollback restores. */
  readonly before: Target | null
  /** Whether the rollout failed with no previous image to roll back to, so that hosts stop the app. */
  readonly stopped: boolean
  /**
   * Short hashes of the ids of hosts that died during or after their update in this rollout, and that the voters then
   * gave up on (see the policy's `reclaimAfter`).
   */
  readonly lost?: readonly number[] | undefined
  /** Whether the rollout stalled at some point and then resumed without an operator. */
  readonly hasStalled?: boolean | undefined
  /** The app's scheduled jobs and pre-deploy command. A job is added to the list when it first runs. */
  readonly jobs?: readonly Job[] | undefined
  /**
   * Set by a recovery. Job runs scheduled up to this time are refused, because the lost voters may already have granted
   * them.
   */
  readonly jobsAfter?: number | undefined
  /** The hosts on which a replica has kept failing since the app last ran steadily, oldest first. */
  readonly failedOn?: readonly NodeId[] | undefined
  /** Absent until a host has reported data. */
  readonly data?: DataRecord | undefined
  /** Absent until the app's data has first begun to move. */
  readonly moves?: Moves | undefined
  /** Absent until the app has been exclusive. */
  readonly lease?: Lease | undefined
  /** The app's recent generations, oldest first. */
  readonly history: readonly HistoryEntry[]
}

/** One app's part in a stack deploy. */
export interface StackStep {
  readonly app: string
  readonly state: StepState
  readonly after: Dependencies
  /** Once the step has begun, another's failure does not send it back. */
  readonly keep?: true | undefined
  /** The app has had a newer plan since, so the deploy leaves it alone. */
  readonly isSuperseded?: true | undefined
}

/** Rollouts that started together. The generation of a step is `first` plus its position. */
export interface StackDeploy {
  readonly name: string
  readonly first: number
  readonly phase: StackPhase
  readonly steps: readonly StackStep[]
}

/** A ledger that keeps its state per app. */
export interface AppLedger extends Register {
  readonly format: 3
  readonly apps: readonly App[]
  /**
   * Hashes of the names of undeployed apps that `apps` no longer lists. They tell a host that was offline which apps to
   * stop.
   */
  readonly removed: readonly number[]
  /** The reason that the operator gave for the last recovery. */
  readonly recovery: string
  /** The unfinished stack deploys, and a few that have ended. */
  readonly stacks?: readonly StackDeploy[] | undefined
}

/**
 * One app's view of the ledger. `permits` holds the app's own permits, all drain permits, and any others that count
 * against its max-unavailable budget. Another layer's operating system update appears as a `reboot` permit.
 */
export interface AppState extends App, RolloutState, Pick<Register, 'group' | 'version'> {
  readonly isRemoved: boolean
  /** Set while the rollout is a step of an unfinished stack deploy. */
  readonly step?: StepState | undefined
  /** Set while the rollout may not go forward, because these apps of its stack deploy are not ready or have failed. */
  readonly waitsFor?: readonly string[] | undefined
  /**
   * Whether the app has its own budget. In a single-rollout ledger, all layers share the newest plan's budget.
   */
  readonly hasOwnBudget: boolean
  /**
   * Another layer's rollout that keeps this layer from moving to its target image. Set only in a single-rollout
   * ledger.
   */
  readonly blockedBy?: Pick<Progress, 'generation' | 'phase'> | undefined
}
