import type { MemberDirectory } from '../../../daemon/cluster/members/directory.ts'
import type { HostLock } from '../../../daemon/rollout/host-lock.ts'
import type { Digest, Millis, NodeId, Order, Plan, Random, RunResult, Statement } from '../../../protocol/index.ts'
import type {
  App,
  Attempts,
  Drain,
  DrainIntent,
  Duties,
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
import type { Progress } from '../../../rollout/ledger/state/state.ts'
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
  /** The host's system layer, or undefined if there is none or this is the system layer. */
  system: Layer | undefined
  machine: Replacement
  /** The slot's image and the contents of the intent file. Both survive a restart. */
  current: Digest | null
  intent: Intent | null
  attempts?: Attempts | undefined
  /** The last generation in which the layer reported becoming unhealthy. */
  wasUnhealthyIn?: number
  /** A permit request is in flight. */
  asking: boolean
  reporting: boolean
  /** `seat` is set if this host takes another host's place in the plan, and is that other host's id. */
  position: { readonly seat?: NodeId }
  wakes: number
  lastInputAt: number
  /** How far the host's clock was ahead of simulation time at the layer's last input. Used to detect clock jumps. */
  clockLeadMs: number
  /** Whether the layer is voluntarily out of service, which counts against the budget. Survives a restart. */
  disrupted: boolean
  /** Whether the slot was empty when the last replacement began, so that there is no service to restore. */
  wasEmpty: boolean
  /** Whether the layer was running when its host was drained. */
  drained: boolean
  /** Makes the layer's health checks fail with any image, until the layer is replaced or repaired. */
  faulty: boolean
  /** Whether an operator has repaired the layer. A repaired layer is healthy with any image. */
  repaired: boolean
  /** When the layer's health checks began to fail, or Infinity while they pass. */
  failingSince: number
  /** Whether a drain hook or a new image has ever failed on this layer. */
  hasFailedOnce: boolean
  /** When the app first wrote to this host's disk. Undefined if the disk has no data of it. */
  dataSince?: number | undefined
  /** Whether the host last refused to install the app for lack of its data. */
  isHeld?: boolean
}

/** A host's state for membership and voter changes. */
export interface Member {
  /** The host tag that plan selectors match. */
  readonly rack: 'a' | 'b'
  /** The host tag that app placements match. */
  disk: 'ssd' | 'hdd'
  /** The simulated ledger is that of `web`. A host in the other group takes no part in it. */
  group: 'web' | 'other'
  /** When the host's daemon last started or stopped. */
  since: number
  /** Whether the host was powered off or stopped by a leave, and so does not restart automatically. */
  off: boolean
  state: 'member' | 'leaving' | 'left'
  /** Whether a voter has reclaimed the host since its daemon started, so that it is listed as left, not as failed. */
  isDismissed?: boolean
  /** The newest epoch in which the host agreed to become a voter, or 0. Survives a restart. */
  offeredIn: number
  seen: SeenEpoch | undefined
  /** The daemon's member list and the state derived from it. */
  view: MemberView
}

/** Tracks a voter's lost state and its progress in catching up with the other voters. */
export interface Recall {
  /** The newest epoch for which the voter knows that its stored state was lost, or 0 if there is none. */
  lostUpTo: number
  /**
   * The voter's state before its disk was restored from a snapshot, kept until it catches up with the other voters. The
   * simulated daemon cannot see this field.
   */
  forgotten: VoterState | undefined
  /** The epoch in which the voter has caught up with the other voters since its daemon started. */
  caughtUp: number
  /** The requests that are waiting for the voter to catch up, by epoch. */
  readonly waiting: Map<number, (() => void)[]>
}

/** The machine of a host's duties as a voter, which begins anew with its daemon. */
export interface RunningDuties {
  readonly machine: Duties
  wakes: number
  /** The newest value that the machine has got, and the one for which it last had memory limits loaded. */
  value?: LedgerValue
  loadedFor?: LedgerValue
  /** Since when every value that it has got lists the host as a voter. */
  voterSince?: number | undefined
}

export interface Host {
  duties?: RunningDuties
  readonly recall: Recall
  /** An unverified ledger value that other members have reported, from a later epoch than `first`. */
  hearsay: LedgerValue | undefined
  readonly node: NodeId
  readonly layers: readonly Layer[]
  readonly member: Member
  alive: boolean
  /** Whether the host is permanently lost, along with its disk and key. */
  gone: boolean
  /** The number of times that the host's daemon has started. */
  life: number
  /** Kills the host's daemon, which restarts later. */
  kill: () => void
  pausedUntil: number
  /** When the host's latest network outage ends, or 0 if it has had none. */
  offlineUntil: number
  /** When the host was last paused or lost. */
  absentSince: number
  /** The offset of the host's wall clock from true time, in milliseconds. */
  skew: number
  /** The daemon's clock, which follows the wall clock but is monotonic while the daemon runs. */
  clock: () => Millis
  /** The drain machine of the whole host, and its intent file. */
  drain: Drain
  drainIntent: DrainIntent | null
  drainWakes: number
  /** Whether an operator has drained the host. Survives a restart. */
  drained: boolean
  lock: HostLock
  /** When the host's queued writes to its intent files (its records of operations in progress) will have finished. */
  intentFreeAt: number
  /** The voter's state in memory and on disk. */
  memory: VoterState | null
  disk: VoterState | null
  diskFreeAt: number
  silent: boolean
  /** The last ledger value that the host received. */
  heard: LedgerValue | undefined
  /** The first value of a recovered ledger. Set once this host has stored the operator's signed recovery order. */
  recovered: LedgerValue | undefined
  /** The initial ledger value of the newest epoch known to this host. The host contacts the voters in this value. */
  first: LedgerValue
  round: number
  busy: boolean
  /** For each unresponsive voter, the time at which this host may resume forwarding proposals to that voter. */
  readonly passedOver: Map<NodeId, number>
  /** The last value that this host saw committed while proposing on behalf of other members. */
  committed: { readonly value: LedgerValue; readonly at: Millis } | undefined
  waiting: Queued[]
  /** The ballot prepared during the host's last write, which lets the next write skip the prepare phase. */
  prepared: Prepared | undefined
}

export type LedgerMessage =
  | { readonly type: 'proposal'; readonly body: LedgerAction | null }
  | { readonly type: 'outcome'; readonly body: ProposerOutcome }
  | { readonly type: 'request'; readonly body: VoterRequest }
  | { readonly type: 'reply'; readonly body: VoterReply }

/** A proposal that is queued for the host's next ledger write. */
export interface Queued {
  readonly since: number
  readonly action: LedgerAction | null
  readonly isSuspect?: boolean
  done(outcome: ProposerOutcome): void
}

/** The state of one simulation run. */
export interface World {
  outage?: Outage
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
  /** The compromised member, if any. This member appears in plan rosters, but is not in `hosts` and runs no daemon. */
  rogue: Host | undefined
  readonly steering: SteeringCheck
  /** The orders that operators have signed. */
  readonly orders: Statement<Order>[]
  now: number
  /** The initial value of the recovered ledger, or undefined if there has been no recovery. */
  recovery: LedgerValue | undefined
  /** True while faults are being injected. */
  faulty: boolean
  /** The time of the last fault or operator order. */
  calmSince: number
  /** The app that operators neither resume nor repair until all other apps have settled. */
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
  /** The plans that have been distributed to the hosts, by ID. */
  readonly plans: Map<Digest, Statement<Plan>>
  plan(id: Digest | null): Statement<Plan> | undefined
  /** Schedules `run` on a host. The call is deferred while the host is paused, and cancelled if the host restarts. */
  at(host: Host, delay: number, run: () => void): void
  /** Sends a message, which may be delayed, lost, duplicated or blocked by a partition. */
  deliver(from: Host, to: Host, run: () => void): void
  latency(): number
  /** Records that a ledger value is known to be committed. */
  learn(value: LedgerValue): void
  /** A benchmark hook, called when a host requests a permit, goes out of service or returns to service. */
  onTurn: ((host: Host, what: 'asks' | 'down' | 'up') => void) | undefined
  /** Called with each message about the ledger, to count its bytes. */
  onMessage?: (from: Host, to: Host, message: LedgerMessage) => void
}

/**
 * Checks invariants I2 to I7 of docs/internals/ledger.md at every event, committed value and flip. Each violation
 * message starts with the invariant's name.
 */
export interface Watch {
  readonly violations: string[]
  readonly grants: number
  /** The newest committed value that anybody has learned of. */
  newest(): LedgerValue
  /** Records a plan that the operators submitted. Starting any unrecorded plan is a violation. */
  meant(plan: Statement<Plan>): void
  /** Records that an operator gave the command `verb` for the rollout numbered `generation`. */
  ordered(verb: string, generation: number): void
  wasOrdered(verb: string, generation: number): boolean
  /** Records a recovery that an operator signed. */
  recovered(first: LedgerValue): void
  /** Records that a host saw this value committed. */
  committed(value: LedgerValue, now: number): void
  /** Checks that a host that is starting a flip has a valid permit and plan. */
  flips(host: Host, intent: Intent | null, plan: Statement<Plan> | undefined, now: number): void
  /** Checks that a host does not start to drain for an expired plan. */
  drains(host: Host, intent: Intent | null, plan: Statement<Plan> | undefined): void
  /** Runs the checks that follow every simulator event. */
  look(world: World): void
  /** Runs the final checks of a schedule without churn. */
  atEnd(world: World): void
}

export interface MemberView {
  readonly directory: MemberDirectory
  readonly labels: HostLabels
  readonly rules: GroupRules
  /** Returns the current time on the clock that timestamps the member list. */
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
  readonly data: DataCheck
  readonly stages: StageCheck
  readonly stacks: StackCheck
  /** Runs the checks on a committed value. `value` must be newer than every value passed before. */
  committed(before: LedgerValue, value: LedgerValue): void
  /**
   * Returns a violation if an app is still rolling out, or has a wrong image or placement. Skips `world.neglected`, the
   * app that is left unrepaired on purpose. Used in runs where hosts join and leave.
   */
  unsettled(): string | undefined
}

/** Checks invariant I1: the number of disrupted hosts never exceeds an app's budget or the group's cap. */
export interface DisruptionCheck {
  isDown(layer: Layer): boolean
  /**
   * Records a proposal to take these permits back from an absent host. Like a written-off host, that host then no
   * longer counts against the disruption budget.
   */
  reclaiming(node: NodeId, tokens: readonly number[]): void
  committed(before: LedgerValue, value: LedgerValue): void
  /** Checks the number of disrupted hosts. Called after every simulator event. */
  look(): void
}

/**
 * Checks invariant I8: each live member eventually runs exactly its target images, or reports why not. No member
 * converges to any other image.
 */
export interface TargetCheck {
  committed(value: LedgerValue): void
  /**
   * Called when a layer starts to switch images. If it is catching up outside a rollout, checks that a plan calls for
   * the new image.
   */
  flips(host: Host, layer: Layer): void
  /** Returns a violation if a host is not on the app's target image and gives no valid reason. */
  straggler(app: string): string | undefined
  countOffTarget(): number
  /** Whether the plan ever completed and set the target image, even if the plan was later undone or aborted. */
  hadCompleted(plan: Plan): boolean
  /** Whether the plan added an app that was stopped again, because its stack deploy failed. */
  wasStopped(plan: Plan): boolean
  /** Whether the plan was a step of a stack deploy that ended before its turn, and so left the target as it was. */
  wasCancelled(plan: Plan): boolean
  /** Whether any committed value in the per-app format has shown the plan as done. */
  wasDonePerApp(plan: Plan): boolean
  /**
   * Records that a host reported a result on behalf of `seat`, the host whose place in the plan it has taken. Such a
   * report needs no permit.
   */
  reportsFor(seat: NodeId, generation: number): void
  /** Whether another host has taken the place of `host` in the rollout's plan. */
  wasStoodInFor(host: Host, rollout: Rollout): boolean
}

/**
 * Checks invariant I9: a serving host gets no permit for an app whose budget is used up. Both permit holders and hosts
 * known to be unavailable count against the budget.
 */
export interface BudgetCheck {
  /** Records a permit request. The granted permit will carry the same timestamp, `at`. Omit `layer` for a drain. */
  requested(host: Host, at: Millis, layer?: Layer): void
  committed(before: LedgerValue, value: LedgerValue): void
}

export interface Offer {
  readonly epoch: number
  readonly voters: readonly NodeId[]
  /** Whether a member declined to become a voter, so that this voter set will not be proposed. */
  isWithdrawn: boolean
}

/** Checks invariant I10: a graceful leave never costs the group its quorum, and never stalls a rollout. */
export interface LeaveCheck {
  offered(epoch: number, voters: readonly NodeId[]): Offer
  /** Returns the current voter set, and every pending set that may still replace it. */
  possibleVoters(): (readonly NodeId[])[]
  /** Checks a completed leave. `version` is the last ledger version that the host read. */
  left(host: Host, version: number): void
  committed(before: LedgerValue, value: LedgerValue): void
  /** Returns a violation if an overdue rollout is waiting for a host that has left. */
  stall(rollout: Rollout, plan: Plan): string | undefined
  /**
   * Whether no host has tried the plan's image, and no eligible host remains to try it. Only an operator can end such a
   * rollout.
   */
  hasNobodyToTry(rollout: Rollout, plan: Plan): boolean
}

/** Checks invariant S2: a non-voter changes the ledger only on its own behalf, or with an operator's signed order. */
export interface SteeringCheck {
  /** Marks a value as forged by the compromised member. */
  forged(value: LedgerValue): LedgerValue
  /** Marks an action that a voter is about to propose for the compromised member. */
  proposedForRogue(action: LedgerAction): LedgerAction
  /** Checks a voter's new state. `request` is the request that caused the change, if any. */
  stored(state: VoterState, request?: VoterRequest): void
  /**
   * Checks that `value` is not forged. Called when a host treats it as committed, or contacts the voters that it lists.
   */
  believed(value: LedgerValue, as: 'committed' | 'voters'): void
  committed(value: LedgerValue): void
}

export type Rollout = Progress & { readonly layer: string; readonly stopped?: boolean }

/** Checks invariant I12: an image is denied only if it was unhealthy for a reason other than a network outage. */
export interface DenialCheck {
  blame(image: Digest): void
  committed(value: LedgerValue): void
}

/**
 * Checks invariant J1: a pre-deploy command starts at most once per deploy, before any flip. A job starts at most once
 * per scheduled time, and its runs never overlap.
 */
export interface JobCheck {
  /** An operator has asked for the manual run with this id. It must start at most once, and use up no scheduled time. */
  requested(id: number): void
  started(host: Host, layer: Layer, task: Task): void
  /** Checks that the plan's pre-deploy command succeeded before this layer starts to switch to the new image. */
  flips(layer: Layer): void
  /** Returns a violation if a job run has not ended yet. */
  unsettled(): string | undefined
}

/** Checks invariant D1: an app that stays with its data never starts without it, unless a plan allows that. */
export interface DataCheck {
  /** Records that the app has written to this host's disk. */
  runs(host: Host, layer: Layer): void
  committed(before: LedgerValue, value: LedgerValue): void
  /** Checks a host that has decided, by this ledger value, to install an app. */
  installs(host: Host, layer: Layer, value: LedgerValue): void
  /** Checks a plan that was drafted without --allow-data-loss. */
  drafted(app: string, after: Pick<App, 'placement' | 'assignment'>, changesPlacement: boolean): void
  /** Returns a violation if the ledger lacks a host on which the app runs with data. */
  unsettled(app: string): string | undefined
}

/**
 * Checks invariant I13: unless an operator promotes it, a rollout takes its stages in order, and leaves each only after
 * its whole soak, with no updated host known to be down or failing.
 */
export interface StageCheck {
  /** Records a permit request by a host that does not serve. The granted permit will carry the timestamp `at`. */
  askedWhileFailing(host: Host, at: Millis): void
  /** Checks a voter that has decided, by this ledger value, to end a soak. */
  endsSoak(voter: Host, value: LedgerValue, generation: number): void
  committed(before: LedgerValue, value: LedgerValue): void
}

/**
 * Checks invariant K1: the steps of a stack deploy begin in order, the deploy ends, and after a failure its apps go
 * back, except those with data that had begun and did not fail.
 */
export interface StackCheck {
  submitted(plans: readonly Statement<Plan>[]): void
  /** Notes what a voter's value allows. Committed values are not enough, because nobody may learn of one in time. */
  stored(value: LedgerValue): void
  flips(layer: Layer): void
  started(layer: Layer, task: Task): void
  committed(value: LedgerValue): void
  /** Returns a violation if a deploy has not ended, or a host still runs a release that went back. */
  unsettled(): string | undefined
}

export interface Outage {
  readonly app: App
  readonly kind: 'on-one-host' | 'boot-loop' | 'everywhere' | 'exits-everywhere'
  readonly host: Host
  readonly until: number
  /** The hosts that have had a replica since the outage began. */
  readonly visited: Set<NodeId>
}
