import type { Digest, Millis, NodeId, Placement, RolloutPhase, RunResult, Selector } from '../../protocol/index.ts'

/**
 * What a permit is for. `replace` and `revert` are steps of a rollout. `renew` is for a change outside its roster: the
 * node converges to the target or reinstalls a tainted slot. `reboot` and `drain` cover the whole host. `recover` allows
 * nothing: after a ledger recovery, each node that might be out of service holds one until it is in service.
 */
export type PermitKind = 'replace' | 'revert' | 'renew' | 'reboot' | 'drain' | 'recover'

/** Whether a permit is for a drain or reboot. A layer may neither use nor release such a permit. */
export const isHostPermit = ({ kind }: Pick<Permit, 'kind'>): boolean => kind === 'reboot' || kind === 'drain'

/** Whether a permit, or a request for one, takes down more than one app. A host holds no other beside it. */
export const coversHost = ({ app, apps }: Pick<Permit, 'app' | 'apps'>): boolean =>
  app === undefined || apps !== undefined

/**
 * Whether a permit was counted against the budgets of all these apps. A repeated request finds the permit of an earlier
 * one whose reply was lost, and the host may have started another app in between.
 */
export const coversApps = ({ app, apps }: Pick<Permit, 'app' | 'apps'>, needed: readonly string[]): boolean =>
  needed.every(each => each === app || (apps?.includes(each) ?? app === undefined))

/** A host's right to be down. It never expires: a holder that vanished is unavailable, so it must keep counting. */
export interface Permit {
  /** A fencing token: increasing, and never reused within a ledger. */
  readonly token: number
  readonly node: NodeId
  /** What the holder calls itself, for when it is no longer listed. */
  readonly name?: string | undefined
  readonly zone: string
  readonly kind: PermitKind
  readonly generation: number
  /** The proposer's wall clock at the grant. For display only. */
  readonly since: Millis
  /** For a `reboot`: the client on the host that holds the permit. Only that client may release it. */
  readonly holder?: string | undefined
  /** The roster entry that the node stands in for, if not its own. */
  readonly seat?: NodeId | undefined
  /** The app that is replaced. */
  readonly app?: string | undefined
  /** The apps that go down with the host in a drain, a reboot or a new system. With neither field, all of them do. */
  readonly apps?: readonly string[] | undefined
}

/** What a ledger holds for its whole group, in every format. */
export interface Register {
  readonly group: string
  /** Incremented by every transition. Orders values that arrive by gossip. */
  readonly version: number
  /** Numbers the set of voters. Each epoch is a separate register that starts from the last value of the one before. */
  readonly epoch: number
  readonly voters: readonly NodeId[]
  /** Set when this epoch is closed: the voters of epoch + 1. A closed value is final in its epoch. */
  readonly successors: readonly NodeId[] | null
  /** The newest plan of any app, and its generation; 0 before the first. */
  readonly generation: number
  readonly plan: Digest | null
  readonly nextToken: number
  readonly permits: readonly Permit[]
  /** Images that failed here; not activated again without `force`. */
  readonly denied: readonly Digest[]
  /** Written-off nodes, which get no permit unless they are readmitted. */
  readonly fenced: readonly NodeId[]
  /**
   * Fingerprints of the entries that no longer fit `denied` and `fenced`, so test with `isDenied` and `isFenced`. fleetd
   * 0.1 drops this field when it writes.
   */
  readonly overflow?: { readonly denied: Uint8Array; readonly fenced: Uint8Array } | undefined
  /** When the last readmissions were signed, oldest first, so that no earlier order for those nodes is replayed. */
  readonly readmitted?: readonly { readonly node: NodeId; readonly signedAt: Millis }[] | undefined
  /** Features that a daemon must have to change this value. A later release lists what must not be ignored. */
  readonly requires?: readonly string[] | undefined
  /** Wall clock of the last grant, release or phase change. */
  readonly progressAt: Millis
}

/** How far a rollout has come. It refers to its plan and roster by digest, to stay small. */
export interface Progress {
  readonly generation: number
  readonly plan: Digest | null
  readonly phase: RolloutPhase
  /** The plan has `coordination: local`: its nodes get no permits here, and the next plan does not wait for them. */
  readonly local: boolean
  /** Where `resume` goes back to; null unless paused. */
  readonly resumeTo: 'canary' | 'rolling' | 'soaking' | 'reversing' | null
  /** The index of the current stage (see `stagesOf`). */
  readonly wave: number
  /** When the soak ends, by the proposer's clock. Clock skew only makes the next stage start early or late. */
  readonly soakUntil: Millis
  /** One bit per roster index of the plan. */
  readonly ok: Uint8Array
  readonly failed: Uint8Array
  /** Roster entries that the rollout does not wait for: written off, or skipped because the node is gone. */
  readonly writtenOff: Uint8Array
  /** When the orders were signed that took effect in this generation, so that none does so twice. */
  readonly orders?: readonly Millis[] | undefined
  /** Wall clock of the last grant, release or phase change, for the progress deadline. */
  readonly progressAt: Millis
}

/** A rollout, with the permits and exclusions that bear on it. */
export type RolloutState = Progress & Pick<Register, 'permits' | 'denied' | 'fenced' | 'overflow'>

/** Why a rollout is in its phase. `detail` is an operator's or a host's own text, and decides nothing. */
export interface Reason {
  readonly code: 'operator' | 'soaking' | 'stalled' | 'host-failed' | 'hosts-lost' | 'no-host' | 'pre-deploy-failed'
  readonly node?: NodeId | undefined
  readonly detail: string
  /** How the pre-deploy command ended. */
  readonly result?: RunResult | undefined
}

/** One run of a job. Its times are the proposer's. */
export interface JobRun {
  /** The scheduled time, or the generation for a pre-deploy command. */
  readonly due: number
  readonly node: NodeId
  /** Random, so that the host knows its own claim. */
  readonly id: number
  /** How long the command may run, in milliseconds. */
  readonly timeout: number
  readonly since: Millis
  readonly end: (RunResult & { readonly at: Millis }) | null
}

export interface Job {
  readonly name: string
  /** Its schedule, and the first time that was claimed under that. They tell which times were missed. */
  readonly schedule: string
  readonly scheduledFrom: number
  /** Ranges of `due` that hold every run that the job has had. */
  readonly used: readonly (readonly [from: number, to: number])[]
  /** The last runs, in the order of their claims. */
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
  /** Null for the current rollout. */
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
  /** Null: the plan binds only its roster. */
  readonly select: Selector | null
  readonly force: boolean
  readonly reversible: boolean
  readonly isRestart: boolean
  /** A local plan counts as done before any host has run it, so its expiry keeps applying. */
  readonly expires: Millis | null
}

/** Keeps hosts on what they run, because nobody has said whether they should go forward or back. */
export interface Hold {
  readonly cause: 'aborted' | 'recovered' | 'plan-unknown'
  readonly generation: number
  /** The selectors of the plans that have ended since. The hosts that they select are no longer held. */
  readonly lifted: readonly Selector[]
  /** Images of aborted rollouts that only a later plan may take a host off. */
  readonly irreversible: readonly Digest[]
}

/** What hosts should run between rollouts. */
export interface Target {
  readonly image: Digest
  /** The completed plans for the image, oldest first. A host follows the last that selects it. */
  readonly scopes: readonly Terms[]
  /** The plans that were rolled back since. A host that runs one's image goes back. */
  readonly undone: readonly Pick<Terms, 'generation' | 'plan' | 'image'>[]
  readonly hold: Hold | null
}

/** How many hosts of an app may be down outside its rollouts: in all, and in one zone. */
export interface Budget {
  readonly hosts: number
  readonly perZone: number | null
}

/** An app or a configured layer, with its newest rollout. That is `idle` if no order can reach it any more. */
export interface App extends Progress {
  readonly layer: string
  /** Null until a rollout has completed. */
  readonly target: Target | null
  readonly budget: Budget
  readonly placement: Placement | null
  /** The hosts that run it, if its placement has `replicas`. While a replica moves, both of its hosts are listed. */
  readonly assignment: readonly NodeId[] | null
  /** The hosts that the rollout's plan assigns: none if it keeps the placement, and null if it has no `replicas`. */
  readonly incoming: readonly NodeId[] | null
  /** Where an undeployed app ran, so that going back does not start it on every host. */
  readonly undeployedFrom: Pick<App, 'placement' | 'assignment'> | null
  readonly reason: Reason
  readonly terms: Terms | null
  /** The target when the rollout started, which going back restores. */
  readonly before: Target | null
  /** The rollout failed with nothing to go back to, so hosts stop its image. */
  readonly stopped: boolean
  /** Fingerprints of the hosts that were reclaimed while or after they took the rollout's image. */
  readonly lost?: readonly number[] | undefined
  /** The rollout has stalled, and gone on by itself. */
  readonly hasStalled?: boolean | undefined
  /** Its scheduled jobs and its pre-deploy command, once they have run. */
  readonly jobs?: readonly Job[] | undefined
  /** No job runs for a time up to this one. The lost voters of a recovered ledger may have granted it. */
  readonly jobsAfter?: number | undefined
  /** Oldest first. */
  readonly history: readonly HistoryEntry[]
}

/** A ledger that keeps its state per app. */
export interface AppLedger extends Register {
  readonly format: 3
  readonly apps: readonly App[]
  /** Fingerprints of the names of undeployed apps that `apps` no longer lists. */
  readonly removed: readonly number[]
  /** The reason that the operator gave for the last recovery. */
  readonly recovery: string
}

/**
 * A ledger as it concerns one app. `permits` are its own, those that count against its budget, and all drains. The permit
 * for a new system is a `reboot` to the host's other apps.
 */
export interface AppState extends App, RolloutState, Pick<Register, 'group' | 'version'> {
  readonly isRemoved: boolean
  /** False in a ledger of 0.1 or 0.2, whose layers share the budget of the newest plan. */
  readonly hasOwnBudget: boolean
  /** Only in a ledger of 0.1 or 0.2: another layer's rollout, during which this one may not converge. */
  readonly blockedBy?: Pick<Progress, 'generation' | 'phase'> | undefined
}
