import type { MemberDirectory } from '../../../daemon/cluster/members/directory.ts'
import type { HostLock } from '../../../daemon/rollout/host-lock.ts'
import type { Digest, Millis, NodeId, Order, Plan, Random, RunResult, Statement } from '../../../protocol/index.ts'
import type {
  Attempts,
  Drain,
  DrainIntent,
  Electorate,
  GroupRules,
  HostLabels,
  Intent,
  JobScheduler,
  LedgerAction,
  LedgerValue,
  LocalRun,
  Prepared,
  Presence,
  ProposerOutcome,
  Replacement,
  SeenEpoch,
  VoterReply,
  VoterRequest,
  VoterState,
} from '../../../rollout/index.ts'
import type { Progress } from '../../../rollout/ledger/state.ts'
import type { Agenda } from '../heap.ts'
import type { Broken } from './planted-faults.ts'
import type { Schedule } from './schedule.ts'
import type { Tally } from './tally.ts'

/** A job's command, and its record on disk. */
export interface Task {
  readonly run: LocalRun
  readonly result: RunResult
  endsAt: number
}

export interface Layer {
  scheduler?: JobScheduler
  tasks: Task[]
  jobWakes: number
  readonly name: string
  readonly isRelease: boolean
  readonly isSystem: boolean
  /** The host's system layer, if that is another one. */
  system: Layer | undefined
  machine: Replacement
  /** What the slot and the intent file hold. Both survive a restart. */
  current: Digest | null
  intent: Intent | null
  attempts?: Attempts | undefined
  /** The last generation in which it reported that it had become unhealthy. */
  wasUnwellIn?: number
  /** A permit request is in flight. */
  asking: boolean
  reporting: boolean
  /** The roster entry that it stands in for, if any. */
  position: { readonly seat?: NodeId }
  wakes: number
  lastInputAt: number
  /** How far the host's clock was ahead at the last input. */
  clockLeadMs: number
  /** Voluntarily out of service, which is what I1 counts. Survives a restart. */
  disrupted: boolean
  /** Its slot was empty when its last replacement began, so it has no service to return to. */
  wasEmpty: boolean
  /** It was running when its host was drained. */
  drained: boolean
  /** Its checks fail whatever it runs, until it is replaced or repaired. */
  faulty: boolean
  /** An operator has repaired it, so it is healthy with any image. */
  repaired: boolean
  /** When its checks began to fail; infinite while they pass. */
  failingSince: number
  /** A drain hook or a new image has failed here. */
  hasFailedOnce: boolean
}

/** A host's part in the membership and in voter changes. */
export interface Member {
  /** The tag that plans select by. */
  readonly rack: 'a' | 'b'
  /** The tag that apps are placed by. */
  disk: 'ssd' | 'hdd'
  wasRetagged: boolean
  /** When its daemon last started or stopped. */
  since: number
  /** Switched off, or stopped by a leave: it does not restart by itself. */
  off: boolean
  state: 'member' | 'leaving' | 'left'
  /** The newest epoch in which it accepted an offer to vote, or 0. On disk. */
  offeredIn: number
  seen: SeenEpoch | undefined
  /** Its daemon's member list, and what the daemon derives from it. */
  view: MemberView
}

/** What a voter has lost, and how far it has caught up. */
export interface Recall {
  /** The newest epoch that it knows to have lost; 0 if none. */
  lostUpTo: number
  /** What it had before its directory was restored, until it has caught up. Its daemon does not know this. */
  forgotten: VoterState | undefined
  /** The epoch in which this process has caught up. */
  caughtUp: number
  /** By epoch, the requests that wait for a catch-up. */
  readonly waiting: Map<number, (() => void)[]>
}

export interface Host {
  readonly recall: Recall
  /** An unverified value of a later epoch than `first`, as claimed by other members. */
  hearsay: LedgerValue | undefined
  readonly node: NodeId
  readonly layers: readonly Layer[]
  readonly member: Member
  alive: boolean
  /** Its disk and its key are lost: it never comes back. */
  gone: boolean
  /** Counts the starts of its daemon. */
  life: number
  /** Kills its daemon, which restarts later. */
  kill: () => void
  pausedUntil: number
  /** It has no network until then. 0 if it has had no outage. */
  offlineUntil: number
  /** Since when it has been paused, or gone. */
  absentSince: number
  /** How far its wall clock is off, in milliseconds. */
  skew: number
  /** Its daemon's clock, which follows the wall clock but never goes back while the daemon runs. */
  clock: () => Millis
  /** The drain machine of the whole host, and its intent file. */
  drain: Drain
  drainIntent: DrainIntent | null
  drainWakes: number
  /** Out of service because an operator drained it. Survives a restart. */
  drained: boolean
  lock: HostLock
  /** When the queued writes of intents will have finished. */
  intentFreeAt: number
  /** The voter's state in memory and on disk. */
  memory: VoterState | null
  disk: VoterState | null
  diskFreeAt: number
  silent: boolean
  /** The last ledger value that it received. */
  heard: LedgerValue | undefined
  /** The first value of a recovered ledger, once the recovery is on this host's disk. */
  recovered: LedgerValue | undefined
  /** The first value of the newest epoch that this host knows, which names the voters. */
  first: LedgerValue
  round: number
  busy: boolean
  /** Voters that did not answer, and until when it forwards no proposal to them. */
  readonly passedOver: Map<NodeId, number>
  /** The last value that it saw committed while proposing for others. */
  committed: { readonly value: LedgerValue; readonly at: Millis } | undefined
  waiting: Queued[]
  /** The ballot that its last write has prepared. */
  prepared: Prepared | undefined
}

export type LedgerMessage =
  | { readonly type: 'proposal'; readonly body: LedgerAction | null }
  | { readonly type: 'outcome'; readonly body: ProposerOutcome }
  | { readonly type: 'request'; readonly body: VoterRequest }
  | { readonly type: 'reply'; readonly body: VoterReply }

/** A proposal that waits for its host's next write. */
export interface Queued {
  readonly since: number
  readonly action: LedgerAction | null
  readonly isSuspect?: boolean
  done(outcome: ProposerOutcome): void
}

/** The state of one schedule. */
export interface World {
  readonly random: Random
  readonly schedule: Schedule
  readonly broken: Broken | undefined
  readonly agenda: Agenda
  readonly hosts: Map<NodeId, Host>
  /** Every host that has ever been a member. */
  readonly all: Host[]
  readonly begin: LedgerValue
  readonly watch: Watch
  readonly checks: Checks
  /** The compromised member, if there is one. Plans name it, but it is not among `hosts` and runs no daemon. */
  rogue: Host | undefined
  readonly steering: SteeringCheck
  /** The orders that operators have signed. */
  readonly orders: Statement<Order>[]
  now: number
  /** The first value after a recovery, if there was one. */
  recovery: LedgerValue | undefined
  /** True while faults are being injected. */
  faulty: boolean
  /** The time of the last fault or order. */
  calmSince: number
  /** The app that operators neither resume nor repair until the others have settled. */
  neglected: string | undefined
  /** Event counts so far. */
  readonly tally: Tally
  /** Each host's side of the network partition. */
  sides: ReadonlyMap<NodeId, number>
  sideOf(node: NodeId): number
  /** A host that can only send or only receive. */
  oneWay: { readonly node: NodeId; readonly is: 'mute' | 'deafened' } | undefined
  /** Whether messages from `from` can arrive at `to`. */
  reaches(from: NodeId, to: NodeId): boolean
  /** Plans that have been spread, by id. */
  readonly plans: Map<Digest, Statement<Plan>>
  plan(id: Digest | null): Statement<Plan> | undefined
  /** Schedules an event at a host. It waits while the host is paused, and is dropped by a restart. */
  at(host: Host, delay: number, run: () => void): void
  /** Sends a message, which may be delayed, lost, duplicated or blocked by a partition. */
  deliver(from: Host, to: Host, run: () => void): void
  latency(): number
  /** A value was found to be committed. */
  learn(value: LedgerValue): void
  /** For benchmarks: a host asks for a permit, goes out of service, or returns to it. */
  onTurn: ((host: Host, what: 'asks' | 'down' | 'up') => void) | undefined
  /** Called with each message about the ledger, to count its bytes. */
  onMessage?: (from: Host, to: Host, message: LedgerMessage) => void
}

/** Checks I2 to I7 at every event, committed value and flip. Each violation begins with its invariant's name. */
export interface Watch {
  readonly violations: string[]
  readonly grants: number
  /** The newest committed value that anybody has learned of. */
  newest(): LedgerValue
  /** Records a plan that the operators submitted. No other may start. */
  meant(plan: Statement<Plan>): void
  /** Records an operator's order for a generation. */
  ordered(verb: string, generation: number): void
  wasOrdered(verb: string, generation: number): boolean
  /** Records a recovery that an operator signed. */
  recovered(first: LedgerValue): void
  /** Records that a host saw this value committed. */
  committed(value: LedgerValue, now: number): void
  /** A host begins to flip under its permit. */
  flips(host: Host, intent: Intent | null, plan: Statement<Plan> | undefined, now: number): void
  /** A host begins to drain for this intent. */
  drains(host: Host, intent: Intent | null, plan: Statement<Plan> | undefined): void
  /** After every event. */
  look(world: World): void
  /** At the end of a schedule without churn. */
  atEnd(world: World): void
}

export interface MemberView {
  readonly directory: MemberDirectory
  readonly labels: HostLabels
  readonly rules: GroupRules
  /** The clock of the member list. */
  now(): Millis
  presence(plan: Plan): Presence
  electorate(value: LedgerValue): Electorate
}

export interface Checks {
  readonly disruption: DisruptionCheck
  readonly targets: TargetCheck
  readonly budget: BudgetCheck
  readonly leaves: LeaveCheck
  readonly denials: DenialCheck
  readonly jobs: JobCheck
  /** Call with each committed value that is newer than all before it. */
  committed(before: LedgerValue, value: LedgerValue): void
  /** With churn: the violation that there would be if the schedule ended now, apart from the neglected app. */
  unsettled(): string | undefined
}

/** I1: no app has more than its K hosts disrupted, and the group no more than its cap. */
export interface DisruptionCheck {
  isDown(layer: Layer): boolean
  /** A voter proposes to free these permits, which weakens I1 like a write-off. */
  reclaiming(node: NodeId, tokens: readonly number[]): void
  committed(before: LedgerValue, value: LedgerValue): void
  /** After every event. */
  look(): void
}

/** I8: in the end each live member runs its targets and nothing else, or says why. None converges to another image. */
export interface TargetCheck {
  committed(value: LedgerValue): void
  /** A layer begins to flip under its permit. */
  flips(host: Host, layer: Layer): void
  /** The violation that there would be if the schedule ended now. */
  straggler(app: string): string | undefined
  countOffTarget(): number
  /** The plan made its image the target, whatever was ordered afterwards. */
  hadCompleted(plan: Plan): boolean
  /** A value of the per-app format has shown the plan as done. */
  wasDonePerApp(plan: Plan): boolean
  /** A host reports its result under another's roster entry, which needs no permit. */
  reportsFor(seat: NodeId, generation: number): void
  /** Another host has taken this one's place in the rollout. */
  wasStoodInFor(host: Host, rollout: Rollout): boolean
}

/** I9: a serving host gets no permit while K others of its app hold one, or were known not to serve. */
export interface BudgetCheck {
  /** `at` is the time in the request, which the permit repeats. A drain has no `layer`. */
  requested(host: Host, at: Millis, layer?: Layer): void
  committed(before: LedgerValue, value: LedgerValue): void
}

export interface Offer {
  readonly epoch: number
  readonly voters: readonly NodeId[]
  /** A member declined, so this set will not be proposed. */
  isWithdrawn: boolean
}

/** I10: a clean leave never costs the group its quorum, and never stalls a rollout. */
export interface LeaveCheck {
  offered(epoch: number, voters: readonly NodeId[]): Offer
  /** The current voters, and each set that may still succeed them. */
  possibleVoters(): (readonly NodeId[])[]
  /** `version` is that of the last value that the host read. */
  left(host: Host, version: number): void
  committed(before: LedgerValue, value: LedgerValue): void
  /** The violation, if a rollout that is overdue waits for a host that has left. */
  stall(rollout: Rollout, plan: Plan): string | undefined
  /** No host has tried the plan's image, and none is left that may. Only an operator can end such a rollout. */
  hasNobodyToTry(rollout: Rollout, plan: Plan): boolean
}

/** S2: a non-voter changes the ledger only for itself, or by an order that an operator signed. */
export interface SteeringCheck {
  /** Marks a value that the rogue made up. */
  forged(value: LedgerValue): LedgerValue
  /** Marks an action that a voter is about to propose for the rogue. */
  proposedForRogue(action: LedgerAction): LedgerAction
  /** A voter's state has changed, by this request if there was one. */
  stored(state: VoterState, request?: VoterRequest): void
  /** A host treats a value as committed, or contacts the voters that it names. */
  believed(value: LedgerValue, as: 'committed' | 'voters'): void
  committed(value: LedgerValue): void
}

export type Rollout = Progress & { readonly layer: string; readonly stopped?: boolean }

/** I12: an image is denied only if it was unhealthy for another reason than a lost network. */
export interface DenialCheck {
  blame(image: Digest): void
  committed(value: LedgerValue): void
}

/**
 * J1: a pre-deploy command starts at most once per deploy, before any flip. A job starts at most once per scheduled
 * time, and its runs never overlap.
 */
export interface JobCheck {
  started(host: Host, layer: Layer, task: Task): void
  /** A layer begins to flip under its permit. */
  flips(layer: Layer): void
  /** The violation that there would be if the schedule ended now. */
  unsettled(): string | undefined
}
