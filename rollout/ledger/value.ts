import type { Digest, Millis, NodeId, Plan, RolloutPhase, Statement } from '../../protocol/index.ts'

/**
 * What a permit is for. `replace` and `revert` are steps of a rollout. `renew` is for a change outside its roster: the
 * node converges to the target or reinstalls a tainted slot. `reboot` and `drain` cover the whole host. `recover` allows
 * nothing: after a ledger recovery, each node that might be out of service holds one until it is in service.
 */
export type PermitKind = 'replace' | 'revert' | 'renew' | 'reboot' | 'drain' | 'recover'

/** Whether a permit covers the whole host. A layer may neither use nor release such a permit. */
export const isHostPermit = ({ kind }: Pick<Permit, 'kind'>): boolean => kind === 'reboot' || kind === 'drain'

/** A host's right to be down. It never expires: a holder that vanished is unavailable, so it must keep counting. */
export interface Permit {
  /** A fencing token: increasing, and never reused within a ledger. */
  readonly token: number
  readonly node: NodeId
  readonly zone: string
  readonly kind: PermitKind
  readonly generation: number
  /** The proposer's wall clock at the grant. For display only. */
  readonly since: Millis
  /** For a `reboot`: the client on the host that holds the permit. Only that client may release it. */
  readonly holder?: string | undefined
  /** The roster entry that the node stands in for, if not its own. See `Seated`. */
  readonly seat?: NodeId | undefined
}

/** A replacement host takes over the roster entry of the host it replaced, until a plan names the new host. */
interface Seated {
  readonly seat?: NodeId | undefined
}

/** A group member that does not serve, and may hold no permit: it is down or fails its checks. */
export interface UnavailableMember {
  readonly node: NodeId
  readonly zone: string
}

/** One generation in the ledger's history. */
export interface HistoryEntry {
  readonly generation: number
  readonly plan: Digest
  readonly layer: string
  readonly image: Digest
  /** `name:version`, for display. */
  readonly version: string
  readonly since: Millis
  /** Null for the latest generation, whose state is in the value itself. */
  readonly end: {
    readonly phase: RolloutPhase
    readonly reason: string
    readonly ok: number
    readonly failed: number
    readonly at: Millis
  } | null
}

/** What decides a layer's target: a generation, and the phase that it is in or ended in. */
export interface Generation extends Pick<HistoryEntry, 'generation' | 'plan' | 'layer' | 'image'> {
  readonly phase: RolloutPhase
}

/** The value of a group's CASPaxos register. It refers to the plan and its roster by digest, to stay small. */
export interface LedgerValue {
  readonly group: string
  /** Incremented by every transition. Orders values that arrive by gossip. */
  readonly version: number
  /**
   * Numbers the set of voters. Each epoch is a separate register that starts from the last value of the previous one.
   */
  readonly epoch: number
  readonly voters: readonly NodeId[]
  /** Set when this epoch is closed: the voters of epoch + 1. A closed value is final in its epoch. */
  readonly successors: readonly NodeId[] | null
  /** The newest plan's generation; 0 before the first. */
  readonly generation: number
  readonly plan: Digest | null
  readonly phase: RolloutPhase
  /**
   * The latest plan has `coordination: local`: its nodes get no permits here, and the next plan does not wait for those
   * that are offline.
   */
  readonly local: boolean
  /** Where `resume` goes back to; null unless paused. */
  readonly resumeTo: 'canary' | 'rolling' | 'soaking' | 'reversing' | null
  /** The index of the current stage (see `stagesOf`). */
  readonly wave: number
  /** When the soak ends, by the proposer's clock. Clock skew only makes the next stage start early or late. */
  readonly soakUntil: Millis
  /** Why the rollout is in this phase. Voters compare this text, so the reducer's wording is fixed (see `apply`). */
  readonly reason: string
  readonly nextToken: number
  readonly permits: readonly Permit[]
  /** One bit per roster index of the plan. */
  readonly ok: Uint8Array
  readonly failed: Uint8Array
  /** Roster entries that the rollout does not wait for: written off, or skipped because the node is gone. */
  readonly writtenOff: Uint8Array
  /** Each layer's target image, from the last generation that finished and was not rolled back. */
  readonly targets: Readonly<Record<string, Digest>>
  /** Images that failed here; not activated again without `force`. */
  readonly denied: readonly Digest[]
  /** Written-off nodes, which never get a permit again. */
  readonly fenced: readonly NodeId[]
  /**
   * Fingerprints of the entries that no longer fit `denied` and `fenced`, so test with `isDenied` and `isFenced`. fleetd
   * 0.1 drops this field when it writes.
   */
  readonly overflow?: { readonly denied: Uint8Array; readonly fenced: Uint8Array } | undefined
  /** Recent generations, oldest first. The last entry is the current one and has no `end`. */
  readonly history: readonly HistoryEntry[]
  /**
   * Generations that have dropped out of `history` but still decide a layer's target, oldest first. fleetd 0.1 drops
   * this field when it writes, after which those layers hold still until their next plan.
   */
  readonly older?: readonly Generation[] | undefined
  /** When the orders were signed that took effect in this generation, so that none does so twice. 0.1 drops this too. */
  readonly orders?: readonly Millis[] | undefined
  /** Features that a daemon must have to change this value. A later release lists what must not be ignored. */
  readonly requires?: readonly string[] | undefined
  /** Wall clock of the last grant, release or phase change, for the progress deadline. */
  readonly progressAt: Millis
}

/** What shows a voter that an operator ordered the action. fleetd 0.1 sends neither field. */
interface Signed {
  /** The ORDER envelope. The reducer ignores it: see authorize.ts. */
  readonly order?: Uint8Array | undefined
  /** When the order was signed, which identifies it. */
  readonly signedAt?: Millis | undefined
}

interface OperatorCommand extends Signed {
  readonly reason: string
  readonly now: Millis
  /**
   * The generation and wave that the operator meant. A timed-out proposal is retried though it may have been committed,
   * and the retry must not abort the next generation or promote twice.
   */
  readonly meant?: { readonly generation: number; readonly wave: number } | undefined
}

/** Every transition of a ledger. `apply` defines what each one does. */
export type LedgerAction =
  /** A new plan begins. Refused while another generation is active. */
  | { readonly type: 'start'; readonly plan: Statement<Plan>; readonly now: Millis }
  /**
   * A node requests a permit. `unavailable` lists the group members that it sees as down, which use up the budget.
   * Repeating the request yields the same permit.
   */
  | (Seated & {
      readonly type: 'grant'
      readonly node: NodeId
      readonly zone: string
      readonly unavailable: readonly UnavailableMember[]
      /** The layer in which the node will converge to the target or reinstall its image. It need not be in the plan. */
      readonly converge?: string | undefined
      /** The layer fails its checks, so the node need not wait for its stage, and `unavailable` is ignored. */
      readonly failing?: true | undefined
      /** How fleetd 0.1 asks to reinstall a tainted slot: only for roster members, and only between generations. */
      readonly renew?: true | undefined
      /** The client that wants to reboot the host. Only between generations; the host need not be in the plan. */
      readonly reboot?: string | undefined
      /** An operator drains the whole host indefinitely. Allowed in any phase; the host need not be in the plan. */
      readonly drain?: true | undefined
      readonly now: Millis
    })
  /**
   * The node is back in service. `ok`: it runs the permit's target image. `rolledback`: the new image was not healthy
   * in time, and the node flipped back. `skipped`: it never went down (busy, or the drain failed).
   */
  | {
      readonly type: 'release'
      readonly node: NodeId
      readonly token: number
      readonly outcome: 'ok' | 'rolledback' | 'skipped'
      readonly reason: string
      readonly now: Millis
    }
  /**
   * A node already runs the target image, so it needs no permit. It names the image and generation because the rollout
   * may reverse or be replaced while the proposal is in flight.
   */
  | (Seated & {
      readonly type: 'already'
      readonly node: NodeId
      readonly generation: number
      readonly image: Digest
      readonly now: Millis
    })
  /** A node became unhealthy after its update. It counts as failed, and reverts only if the rollout rolls back. */
  | (Seated & {
      readonly type: 'unwell'
      readonly node: NodeId
      readonly generation: number
      readonly reason: string
      readonly now: Millis
    })
  /** The rollout stops waiting for roster members that are gone. One that returns catches up. Voters propose it. */
  | { readonly type: 'skip'; readonly nodes: readonly NodeId[]; readonly generation: number; readonly now: Millis }
  /** Ends the soak. Any node may propose it once `soakUntil` has passed. */
  | { readonly type: 'soaked'; readonly now: Millis }
  /** Pauses a rollout that missed its progress deadline. Any node may propose it. */
  | { readonly type: 'stall'; readonly reason: string; readonly now: Millis }
  /** Operator commands. */
  | ({ readonly type: 'pause' } & OperatorCommand)
  | ({ readonly type: 'resume' } & OperatorCommand)
  | ({ readonly type: 'promote' } & OperatorCommand)
  | ({ readonly type: 'abort' } & OperatorCommand)
  | ({ readonly type: 'undo' } & OperatorCommand)
  | (Signed & { readonly type: 'write-off'; readonly node: NodeId; readonly reason: string; readonly now: Millis })
  /** Closes this epoch and names the next voters. `of` is the epoch they were chosen in; any other refuses it. */
  | { readonly type: 'reconfigure'; readonly voters: readonly NodeId[]; readonly of?: number | undefined }

/** Why an action does not apply. */
export const REFUSALS = [
  'conflict', // another generation is active, or the plan was drafted against an older state
  'stale', // of an older generation, or the token is not held
  'budget', // The maximum number of hosts is already down
  'zone', // the zone cap is reached
  'turn', // not this node's turn: canaries first, then wave by wave
  'expired', // the plan has expired
  'phase', // not allowed in this phase
  'denied', // the image failed here before
  'fenced', // the node was written off
  'not-in-roster',
  'closed', // the epoch is closed
  'unchanged', // already in that state: nothing to write
] as const

/** `reason` is shown by `fleetctl rollout explain`. */
export interface Refusal {
  readonly refused: (typeof REFUSALS)[number]
  readonly reason: string
}
