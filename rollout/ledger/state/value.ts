import type { Digest, Millis, NodeId, Placement, Plan, RunResult, Statement } from '../../../protocol/index.ts'
import type { PlanSummary, SingleRolloutValue } from '../single-rollout/value.ts'
import type { AppLedger, DataRecord } from './state.ts'

export * from './state.ts'

/**
 * A host that replaced another sets `seat` to the old host's id. It uses that host's entry in the plan's roster until a
 * plan names the new host.
 */
interface InRoster {
  readonly seat?: NodeId | undefined
}

/** The type of the action by which a host reports that its image is unhealthy. The text is fixed by the wire format. */
export const UNHEALTHY = 'unwell'

/** A group member that is down or fails its checks, whether or not it holds a permit. */
export interface UnavailableMember {
  readonly node: NodeId
  readonly zone: string
  /** The apps that are unavailable on this member. If absent, the member counts against every app's budget. */
  readonly apps?: readonly string[] | undefined
}

/** The value of a group's CASPaxos register. To read an app's state, use read.ts, which handles both formats. */
export type LedgerValue = AppLedger | SingleRolloutValue

export type PlanLookup = (id: Digest) => Statement<Plan> | undefined

/** Proof for a voter that an operator ordered the action. fleetd 0.1 sends neither field. */
interface Signed {
  /** The signed ORDER envelope, which is verified in authorize.ts and ignored by the reducer. */
  readonly order?: Uint8Array | undefined
  /** When the order was signed. This timestamp also serves as the order's id. */
  readonly signedAt?: Millis | undefined
}

interface OperatorCommand extends Signed {
  readonly reason: string
  readonly now: Millis
  /**
   * The generation and wave that the command targets. A proposal that times out is retried, though it may have
   * committed. This field keeps the retry from aborting the next generation or promoting twice.
   */
  readonly meant?: { readonly generation: number; readonly wave: number } | undefined
}

interface NodeCommand extends Signed {
  readonly node: NodeId
  readonly reason: string
  readonly now: Millis
}

interface ForLayer {
  /** The app that the permit takes down. fleetd 0.1 and 0.2 omit this field. */
  readonly app?: string | undefined
  /**
   * The layer already fails its checks. The node may therefore update out of turn, and the members in `unavailable` do
   * not count against this app's disruption budget.
   */
  readonly failing?: true | undefined
}

/**
 * The purpose of a permit request. The union has no discriminator, since fleetd 0.1 and 0.2 infer the purpose from the
 * fields that are set.
 */
type Purpose =
  /**
   * The node takes its turn in a rollout. Between rollouts, fleetd 0.1 sets `renew` to reinstall a layer that is
   * flagged for reinstallation (tainted).
   */
  | (ForLayer & InRoster & { readonly renew?: true | undefined })
  /** The node converges to the named layer's target, or reinstalls the layer. The node need not be in the plan. */
  | (ForLayer & { readonly converge: string })
  /** The named client wants to reboot the host. Granted only between rollouts. */
  | { readonly reboot: string }
  /**
   * An operator drains the host indefinitely, in any rollout phase. `renew` is set if the drain began before a ledger
   * recovery.
   */
  | { readonly drain: true; readonly renew?: true | undefined }

type KeyOfAny<T> = T extends unknown ? keyof T : never
/** Makes a union exclusive: each variant forbids the fields that only other variants have. */
type OneOf<T, All = T> = T extends unknown ? T & { readonly [K in Exclude<KeyOfAny<All>, keyof T>]?: undefined } : never

/** A request for a permit. It is idempotent: repeating it yields the same permit. */
type PermitRequest = OneOf<Purpose> & {
  readonly type: 'grant'
  readonly node: NodeId
  readonly name?: string | undefined
  readonly zone: string
  /** The group members that the requesting node sees as unavailable. They count against the budget. */
  readonly unavailable: readonly UnavailableMember[]
  /** For a drain, a reboot or an operating system update: the apps that go down with the host. */
  readonly apps?: readonly string[] | undefined
  /** The policy's limit on how many hosts of the group may hold permits. Set by the proposing voter. */
  readonly cap?: number | undefined
  readonly now: Millis
}

/** Names one run of a job. */
interface OfRun {
  readonly app: string
  readonly job: string
  readonly due: number
  readonly node: NodeId
  readonly id: number
  readonly now: Millis
}

/** Every transition of a ledger. `apply` defines what each one does. */
export type LedgerAction =
  /** A new plan begins. Refused while its app has an active rollout. */
  | {
      readonly type: 'start'
      readonly plan: Statement<Plan>
      /** Set by the proposing voter to convert a single-rollout ledger to the per-app format in the same write. */
      readonly convert?: readonly PlanSummary[] | undefined
      /** An abort that the proposing voter writes in one batch with the start, and only if the plan then starts. */
      readonly supersedes?: ({ readonly type: 'abort' } & OperatorCommand) | undefined
      readonly now: Millis
    }
  /** All plans of a stack deploy begin, or none does. */
  | {
      readonly type: 'start-stack'
      readonly plans: readonly Statement<Plan>[]
      readonly convert?: readonly PlanSummary[] | undefined
      readonly now: Millis
    }
  /** Proposed by voters to let a step of a stack deploy begin, or to send it back because another has failed. */
  | {
      readonly type: 'stack-step'
      readonly generation: number
      readonly move: 'begin' | 'revert'
      readonly now: Millis
    }
  | PermitRequest
  /**
   * The node is back in service. `ok`: the node runs the permit's target image. `rolledback`: the new image was not
   * healthy in time, and the node flipped back. `skipped`: there is no result, because the node either lost its network
   * or never went down.
   */
  | {
      readonly type: 'release'
      readonly node: NodeId
      readonly token: number
      readonly outcome: 'ok' | 'rolledback' | 'skipped'
      readonly reason: string
      /** The host lost its network, so the outcome says nothing about the image (invariant I12). */
      readonly inconclusive?: true | undefined
      readonly now: Millis
    }
  /**
   * Reports that a node already runs the target image, and so needs no permit. The action names the image and
   * generation, because the rollout may roll back or be superseded while the proposal is in flight.
   */
  | (InRoster & {
      readonly type: 'already'
      readonly node: NodeId
      readonly generation: number
      readonly image: Digest
      readonly now: Millis
    })
  /** A node became unhealthy after its update. It counts as failed, and reverts only if the rollout rolls back. */
  | (InRoster & {
      readonly type: typeof UNHEALTHY
      readonly node: NodeId
      readonly generation: number
      readonly reason: string
      readonly inconclusive?: true | undefined
      readonly now: Millis
    })
  /** Proposed by voters to stop waiting for roster members that are gone. A member that returns catches up later. */
  | { readonly type: 'skip'; readonly nodes: readonly NodeId[]; readonly generation: number; readonly now: Millis }
  /**
   * Proposed by voters to free the permits of a host that has been gone for the policy's `reclaimAfter`. `tokens` must
   * match the host's permits exactly, so that a delayed proposal cannot free a newer permit.
   */
  | { readonly type: 'reclaim'; readonly node: NodeId; readonly tokens: readonly number[]; readonly now: Millis }
  /** Proposed by voters to end the soak once `soakUntil` has passed. Only the proposer reads `wave`. */
  | {
      readonly type: 'soaked'
      readonly generation?: number | undefined
      readonly wave?: number | undefined
      readonly now: Millis
    }
  /** Proposed by voters to pause a rollout that missed its progress deadline. */
  | { readonly type: 'stall'; readonly generation?: number | undefined; readonly reason: string; readonly now: Millis }
  /** Proposed by voters to move an app's replicas. Refused unless `placement` and `from` are still current. */
  | {
      readonly type: 'assign'
      readonly app: string
      readonly placement: Placement | null
      readonly from: readonly NodeId[]
      readonly to: readonly NodeId[]
      /** Changes the app's `failedOn` too. Its `from` must also still be current. */
      readonly failedOn?: { readonly from: readonly NodeId[]; readonly to: readonly NodeId[] } | undefined
    }
  /**
   * Proposed by voters to record where an app's data is. Refused unless `from` is still current, and `completed` is
   * still the app's last completed generation. `pins` is the app's current placement, if its failover is to be turned
   * off.
   */
  | {
      readonly type: 'record-data'
      readonly app: string
      readonly completed: number
      readonly from: DataRecord | null
      readonly to: DataRecord
      readonly pins?: Placement | undefined
    }
  /**
   * The old host begins a move, and the new host commits it once it has the data. `name` is the new host's. Either may
   * cancel it, and so may others if the one that drives it is absent. With `failure`, the old host also fails the
   * rollout that has asked for it. The new host begins a failover itself, once the old one's lease has expired.
   */
  | {
      readonly type: 'move'
      readonly step: 'begin' | 'commit' | 'cancel'
      readonly id: number
      readonly apps: readonly string[]
      readonly from: NodeId
      readonly to: NodeId
      readonly name?: string | undefined
      readonly failure?: string | undefined
      readonly isFailover?: true | undefined
      readonly now: Millis
    }
  /** `node` takes or renews an exclusive app's lease, or releases it. A voter makes it expire. */
  | {
      readonly type: 'lease'
      readonly step: 'take' | 'release' | 'expire'
      readonly app: string
      readonly node: NodeId
      readonly count: number
      readonly ms: number
    }
  /** The node claims a job run. Refused if that run was already claimed, or another run of the job is in progress. */
  | (OfRun &
      InRoster & {
        readonly type: 'claim'
        readonly timeout: number
        readonly schedule: string
        readonly manual?: true | undefined
      })
  /** Records the end of a job run. Proposed by the run's host, or by a voter if that host is gone. */
  | (OfRun & RunResult & { readonly type: 'finish' })
  /** Operator commands. */
  | ({ readonly type: 'pause' } & OperatorCommand)
  | ({ readonly type: 'resume' } & OperatorCommand)
  | ({ readonly type: 'promote' } & OperatorCommand)
  | ({ readonly type: 'abort' } & OperatorCommand)
  | ({ readonly type: 'undo' } & OperatorCommand)
  | ({ readonly type: 'write-off' } & NodeCommand)
  | ({ readonly type: 'readmit' } & NodeCommand)
  /**
   * Closes this epoch and names the next voters. `of` is the epoch in which they were chosen, and must be current.
   * `features` are those that they were chosen to have, and must include all that the value `requires`.
   */
  | {
      readonly type: 'reconfigure'
      readonly voters: readonly NodeId[]
      readonly of?: number | undefined
      readonly features?: readonly string[] | undefined
    }
  /** Closes epoch `of` without changing the voters, so that a delayed `reconfigure` from that epoch cannot commit. */
  | { readonly type: 'close-epoch'; readonly of: number }

/** The actions whose effect depends on the ledger's format. */
export type FormatAction = Exclude<LedgerAction, { type: 'reconfigure' | 'close-epoch' | 'readmit' }>

export type ActionOf<Type extends LedgerAction['type']> = Extract<LedgerAction, { type: Type }>

/** Returns the signed plans that an action starts. */
export const plansStartedBy = (action: LedgerAction): readonly Statement<Plan>[] =>
  action.type === 'start' ? [action.plan] : action.type === 'start-stack' ? action.plans : []

/** Why an action does not apply. */
export const REFUSALS = [
  'conflict', // another generation is active, or the plan was drafted against an older state
  'stale', // the action is for an older rollout, or for a permit that is not held
  'budget', // The maximum number of hosts is already down
  'zone', // the zone cap is reached
  'turn', // not this node's turn: canaries first, then wave by wave
  'expired', // the plan has expired
  'phase', // not allowed in this phase
  'denied', // the image failed in this group before
  'fenced', // the node was written off, so it gets no more permits
  'not-in-roster',
  'closed', // these voters have handed the ledger over to the next epoch's voters
  'unchanged', // already in that state: nothing to write
] as const

/** The reducer's refusal of an action. `fleetctl rollout explain` shows its `reason`. */
export interface Refusal {
  readonly refused: (typeof REFUSALS)[number]
  readonly reason: string
}
