import type { MemberEvent, MemberSnapshot, Membership, MembershipInput, Profile } from '../../../membership/index.ts'
import type { Address, NodeId, NodeRecord } from '../../../protocol/index.ts'
import type { HostSet } from './host-set.ts'

/** An injected bug that the checks must detect. */
export type Fault =
  /** A node reuses its epoch after a restart, and ignores what its peers have stored about it. */
  | 'epoch-not-persisted'
  /** A node never dials failed members, and never redials the peers that it knew before a restart. */
  | 'forgets-the-dead'
  /** A node ignores revocations. */
  | 'ignores-revocations'
  /** A node ignores suspicions about itself, and so never refutes them. */
  | 'never-refutes'
  /** Every second host ignores force-leave statements. */
  | 'ignores-dismissals'
  /** Signatures are not verified, and a pruned member's record is forged. */
  | 'believes-forgeries'

export interface WorldOptions {
  readonly seed: number
  readonly nodes: number
  readonly profile?: Profile
  /** Share of frames, gossip hops and dials that are lost. */
  readonly loss?: number
  readonly fault?: Fault
  readonly intermittent?: number
  /**
   * How the health reports of non-intermittent members spread. These reports do not affect liveness.
   * `synced`: by anti-entropy only. `never`: they are not published.
   */
  readonly healthReport?: 'gossiped' | 'synced' | 'never'
  /**
   * `coded` (default): frames are encoded and decoded. `counted`: they are passed as objects and their bytes are
   * counted. `handed`: they are passed as objects without counting.
   */
  readonly frames?: 'coded' | 'counted' | 'handed'
  /** The interval at which a node reads gossip, which determines the latency per hop. The default is 1 ms. */
  readonly gossipGrain?: number
  /** Called for each member event that a host emits. */
  readonly onEvent?: (host: Host, of: Host, event: MemberEvent) => void
}

export interface Host {
  readonly index: number
  readonly id: NodeId
  address: Address
  readonly class: 'cloud' | 'intermittent'
  /** The persistent state, which survives a crash. */
  readonly disk: { epoch: number; peers: readonly (readonly [NodeId, readonly Address[]])[] }
  process: Process | undefined
  powered: boolean
  revoked: boolean
  left: boolean
  /**
   * Whether `force-leave --prune` was issued for the host's latest incarnation, and the host has not restarted since.
   * Once a node has removed such a host from its member list, the host must not reappear there.
   */
  pruned: boolean
  /** The newest node record that the host has signed. */
  said: NodeRecord | undefined
  tags: Record<string, string>
  /**
   * When a fault or repair last affected the host or its links. For a while after this time, peers are allowed to list
   * the host as failed.
   */
  disturbedAt: number
  /** Inbound traffic is blocked, but outbound traffic is not. */
  deaf: boolean
  /** Inbound and outbound loss rates, in addition to the global rate. */
  readonly loss: { in: number; out: number }
}

export interface Process {
  readonly host: Host
  readonly machine: Membership
  /** The open connections, by peer ID. */
  readonly links: Map<NodeId, Way>
  /** The host indexes of the connected peers. */
  readonly peers: number[]
  /** The members that this process lists as failed. */
  readonly failed: HostSet
  wake: number
  pausedUntil: number
  held: MembershipInput[]
  /** The pruned members that this process has removed from its member list. */
  readonly dropped: Set<Host>
}

/** One direction of a link. */
export interface Way {
  readonly from: Process
  readonly to: Process
  isOpen: boolean
  /** The arrival time of the last frame, used to keep frames in order. */
  lastAt: number
}

/** Hosts with real membership machines on a virtual clock and a seeded network. The same seed gives the same run. */
export interface World {
  readonly hosts: readonly Host[]
  readonly now: number
  /**
   * The violations so far: live members listed as failed for too long (M2), removed members that reappear (M3) and
   * broken internal invariants.
   */
  readonly violations: readonly string[]
  /** Traffic counters: link frames and bytes, gossiped statements, and gossip copies and bytes. */
  readonly sent: { frames: number; bytes: number; statements: number; gossip: number; gossipBytes: number }
  /** Schedules a callback in virtual time. */
  later(milliseconds: number, run: () => void): void
  run(milliseconds: number): void
  /**
   * Runs until the condition holds and returns the elapsed time. On timeout, throws an error that includes the seed.
   */
  until(what: string, holds: () => boolean, within: number): number
  start(host: Host): void
  /** Starts hosts (all by default) as an already converged fleet. */
  startTogether(hosts?: readonly Host[]): void
  /** Kills the host's process, like `kill -9`. */
  crash(host: Host): void
  /** Cuts the power: connections are not reset, and dials time out. */
  powerOff(host: Host): void
  /** Suspends the host's process for the given time, like SIGSTOP followed by SIGCONT. */
  pause(host: Host, milliseconds: number): void
  leave(host: Host): void
  /** Makes the node `by` force-leave `host`. */
  dismiss(by: Host, host: Host, prune: boolean): void
  /** Makes the malicious member `by` gossip a force-leave of the live member `host`. */
  slander(by: Host, host: Host): void
  move(host: Host): void
  revoke(host: Host): void
  retag(host: Host): void
  /** Blocks traffic in one direction. */
  cut(from: Host, to: Host): void
  partition(sides: readonly (readonly Host[])[]): void
  heal(): void
  /** Blocks or unblocks inbound traffic. Outbound traffic flows until the connections time out. */
  deafen(host: Host, deaf: boolean): void
  /** Sets the random loss rate of frames, gossip hops and dials. */
  lose(share: number): void
  view(host: Host, of: Host): MemberSnapshot | undefined
  running(): Host[]
  /** Whether all running nodes have the same view and list each other as alive (invariant M1). */
  agreed(): boolean
  /** Describes up to `most` disagreements. */
  disagreements(most?: number): string[]
}
