import type { HostLock } from '../../../daemon/rollout/host-lock.ts'
import type { Digest, Millis, NodeId, Plan, Random, Statement } from '../../../protocol/index.ts'
import type { Drain, DrainIntent, Intent, LedgerValue, Replacement, VoterState } from '../../../rollout/index.ts'
import type { Agenda } from '../heap.ts'
import type { Broken } from './planted-faults.ts'
import type { Schedule } from './schedule.ts'
import type { Tally } from './tally.ts'

export interface Host {
  readonly node: NodeId
  alive: boolean
  /** Its disk and its key are lost: it never comes back. */
  gone: boolean
  life: number
  /** Ends its daemon, which comes back later. */
  kill: () => void
  pausedUntil: number
  /** Since when it has been paused, or gone. */
  absentSince: number
  /** How far its wall clock is off, in milliseconds. */
  skew: number
  /** Its daemon's clock, as the daemon makes it of the wall clock: never goes back within one life. */
  clock: () => Millis
  machine: Replacement
  /** Of the host as a whole, with what it has on its disk. */
  drain: Drain
  drainIntent: DrainIntent | null
  drainWakes: number
  /** Who of the two may ask for the host's permit, and whether the layer does so now. */
  turns: HostLock
  asking: boolean
  current: Digest
  /** Its operators have seen to it: it is well with whatever it runs. */
  mended: boolean
  intent: Intent | null
  intentFreeAt: number
  /** Voluntarily out of service: what I1 counts. Survives the daemon. */
  disrupted: boolean
  /** The voter: what it thinks, and what its disk has. */
  memory: VoterState | null
  disk: VoterState | null
  diskFreeAt: number
  silent: boolean
  /** The ledger as it last heard of it. */
  heard: LedgerValue | undefined
  /** What its group's ledger goes on from by an operator's word, once it has heard that: on its disk. */
  recovered: LedgerValue | undefined
  /** Where this host believes the voters to be. */
  first: LedgerValue
  round: number
  busy: boolean
  /** Until when it asks these voters to propose nothing, because one did not answer. */
  readonly passedOver: Map<NodeId, number>
  /** What was committed last of what it proposed for others. */
  committed: { readonly value: LedgerValue; readonly at: Millis } | undefined
  waiting: (() => void)[]
  wakes: number
}

/** All that one schedule is made of. */
export interface World {
  readonly random: Random
  readonly schedule: Schedule
  readonly broken: Broken | undefined
  readonly agenda: Agenda
  readonly hosts: ReadonlyMap<NodeId, Host>
  readonly all: readonly Host[]
  readonly begin: LedgerValue
  readonly watch: Watch
  now: number
  /** An operator's word by which the ledger goes on without its lost voters. */
  recovery: LedgerValue | undefined
  /** Until the last fault is over. */
  faulty: boolean
  /** Since when there has been neither fault nor order. */
  calmSince: number
  /** What has taken place so far. */
  readonly tally: Tally
  /** Hosts of another side do not reach each other. */
  sides: ReadonlyMap<NodeId, number>
  sideOf(node: NodeId): number
  /** A host that all others hear, or that hears all others, but not both. */
  oneWay: { readonly node: NodeId; readonly is: 'mute' | 'deafened' } | undefined
  /** Whether what `from` sends is on a way that leads to `to`. */
  reaches(from: NodeId, to: NodeId): boolean
  /** Plans that have been spread, by id. */
  readonly plans: Map<Digest, Statement<Plan>>
  plan(id: Digest | null): Statement<Plan> | undefined
  /** Something that happens at a host: not while it is paused, and not in another life. */
  at(host: Host, delay: number, run: () => void): void
  /** A message: late, lost, repeated, or cut off. */
  deliver(from: Host, to: Host, run: () => void): void
  latency(): number
  /** A value was found to be committed. */
  learn(value: LedgerValue): void
  /** For who measures: a host asks for a permit, goes out of service, is back in it. */
  onTurn: ((host: Host, what: 'asks' | 'down' | 'up') => void) | undefined
}

/** What is checked at every event, with every committed value, and at every flip. Each violation begins with the name of what it violates. */
export interface Watch {
  readonly violations: string[]
  readonly grants: number
  /** The newest committed value that anybody has learned of. */
  newest(): LedgerValue
  /** A plan that the operators mean: the only ones that may ever begin. */
  meant(plan: Statement<Plan>): void
  /** What an operator orders, and of which generation. */
  ordered(verb: string, generation: number): void
  wasOrdered(verb: string, generation: number): boolean
  /** What an operator lets the ledger go on from, after its voters were lost. */
  recovered(first: LedgerValue): void
  /** Somebody learned that this value is committed. */
  committed(value: LedgerValue, plan: (id: Digest | null) => Statement<Plan> | undefined, now: number): void
  /** A host begins to change what it runs, under its permit. */
  flips(host: Host, intent: Intent | null, plan: Statement<Plan> | undefined, now: number): void
  /** A host begins to go out of service for this. */
  drains(host: Host, intent: Intent | null, plan: Statement<Plan> | undefined): void
  /** After every event. */
  look(world: World): void
  /** When all is over. */
  atEnd(world: World): void
}
