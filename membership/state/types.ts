import type {
  Address,
  Digest,
  Dismissal,
  HealthReport,
  Millis,
  NodeId,
  NodeRecord,
  Random,
  Statement,
  StatementKind,
  Suspicion,
} from '../../protocol/index.ts'
import type { Profile } from '../profiles.ts'
import type { DeviceSnapshot } from './devices.ts'
import type { Frame, GossipKind } from './frames.ts'
import type { MemberSnapshot, Status } from './members.ts'
import type { NodeIndex } from './node-index.ts'
import type { TcpProbeResult } from './suspicion-cause.ts'

/** This node's record, without the fields that the state machine adds. */
export type SelfRecord = Pick<
  NodeRecord,
  'name' | 'addresses' | 'class' | 'zone' | 'group' | 'tags' | 'version' | 'certificate'
> &
  Partial<
    Pick<
      NodeRecord,
      'contactDeadline' | 'metered' | 'services' | 'replaces' | 'features' | 'memory' | 'needsUpgrade' | 'network'
    >
  >
export type SelfReport = Pick<
  HealthReport,
  | 'health'
  | 'reason'
  | 'layers'
  | 'images'
  | 'taint'
  | 'drained'
  | 'services'
  | 'promises'
  | 'troubles'
  | 'whole'
  | 'inventory'
  | 'full'
>

/** A statement whose signatures and authorization have been checked. */
export type VerifiedStatement =
  | { readonly kind: 'record'; readonly statement: Statement<NodeRecord> }
  | { readonly kind: 'vitals'; readonly statement: Statement<HealthReport> }
  | { readonly kind: 'suspicion'; readonly statement: Statement<Suspicion>; readonly observer: NodeId }
  | { readonly kind: 'dismissal'; readonly statement: Statement<Dismissal> }
  | { readonly kind: 'document'; readonly bytes: Uint8Array }

export interface MembershipInit {
  readonly self: NodeId
  readonly profile: Profile
  readonly random: Random
  /** Must be greater than the epoch of every earlier run of this node. */
  readonly epoch: number
  readonly record: SelfRecord
  readonly now: Millis
  /** Returns how far `now` is ahead of the wall clock, for converting statement timestamps. Defaults to 0. */
  readonly leadMs?: () => number
  /** Signs as this node. */
  readonly sign: <T>(kind: StatementKind<T>, body: T) => Statement<T>
  /** Verifies a statement received through anti-entropy; undefined if it is invalid. Must be pure. */
  readonly open: (kind: GossipKind, bytes: Uint8Array) => VerifiedStatement | undefined
  /** Peer addresses saved by an earlier run, used to rejoin the fleet. */
  readonly peers: readonly (readonly [NodeId, readonly Address[]])[]
  /** A node index shared with other state machines in this process. By default, a new index is created. */
  readonly nodeIndex?: NodeIndex
}

export type MembershipInput =
  /** The wake timer fired. `late` is the longest event loop stall since the previous wake, in milliseconds. */
  | { readonly type: 'wake'; readonly late: number }
  /** A link to a peer is up. This input may be repeated for the same link. */
  | { readonly type: 'linkUp'; readonly peer: NodeId }
  | { readonly type: 'linkDown'; readonly peer: NodeId }
  /** A `connect` effect to `addresses` failed. `refused` means that the host reported that nothing listens there. */
  | {
      readonly type: 'dialFailed'
      readonly peer: NodeId | undefined
      readonly addresses: readonly Address[]
      readonly refused: boolean
    }
  /** The result of a `tcpProbe` effect. */
  | { readonly type: 'tcpProbed'; readonly peer: NodeId; readonly answer: TcpProbeResult }
  /** A frame from `decodeFrame`, which has checked its limits. */
  | { readonly type: 'frame'; readonly peer: NodeId; readonly frame: Frame }
  | { readonly type: 'heard'; readonly peer: NodeId }
  | { readonly type: 'gossip'; readonly heard: VerifiedStatement }
  /** The statements that an earlier run saved from `devices()`. */
  | { readonly type: 'restore'; readonly statements: readonly VerifiedStatement[]; readonly validForMs: number }
  /**
   * A neighbour gossiped an update about `node` that this node cannot decode, because it missed an earlier statement.
   */
  | { readonly type: 'missed'; readonly peer: NodeId; readonly node: NodeId }
  /** Join addresses, from the operator or from mDNS. They are dialled until one answers. */
  | { readonly type: 'join'; readonly addresses: readonly Address[]; readonly peer: NodeId | undefined }
  | { readonly type: 'record'; readonly change: Partial<SelfRecord> }
  | { readonly type: 'health-report'; readonly healthReport: SelfReport }
  /** A locally submitted document to store and gossip. */
  | { readonly type: 'document'; readonly bytes: Uint8Array }
  /** Drops a superseded document. It is not requested from peers again for a day. */
  | { readonly type: 'forget'; readonly id: Digest }
  /** The policy changed, so documents that were rejected earlier may be valid now. */
  | { readonly type: 'policy' }
  /** Current health reports are needed. A metered node, which gets none by gossip, then fetches them. */
  | { readonly type: 'refresh' }
  /** An operator revoked `node` permanently. */
  | { readonly type: 'revoked'; readonly node: NodeId }
  /** Marks a node as left (force-leave). Ignored unless it is failed, overdue or left in this node's view. */
  | { readonly type: 'dismiss'; readonly node: NodeId; readonly prune: boolean }
  | { readonly type: 'leave' }

export type MembershipEffect =
  /** Requests the next `wake`, replacing any earlier request. Emitted only when the requested time changes. */
  | { readonly type: 'wakeAt'; readonly at: Millis }
  | { readonly type: 'send'; readonly peer: NodeId; readonly frame: Frame }
  /** Sends a heartbeat, so that the peer gets a `heard` input and need not probe. Most idle traffic is heartbeats. */
  | { readonly type: 'heartbeat'; readonly peer: NodeId }
  /**
   * Gossips a message. If it is a health report that came from a sync and directly follows the author's previous
   * report, `nextReportOf` is that author, whose own gossip of the report may still be in flight.
   */
  | { readonly type: 'publish'; readonly message: Uint8Array; readonly nextReportOf?: NodeId }
  | { readonly type: 'connect'; readonly peer: NodeId | undefined; readonly addresses: readonly Address[] }
  /** Opens and at once closes a connection to each address, to see whether the host answers within `timeout` ms. */
  | {
      readonly type: 'tcpProbe'
      readonly peer: NodeId
      readonly addresses: readonly Address[]
      readonly timeout: number
    }
  | { readonly type: 'disconnect'; readonly peer: NodeId }
  /**
   * Membership no longer needs this healthy link, so the caller should close it if it has no other users. The effect is
   * repeated for as long as the link stays up.
   */
  | { readonly type: 'release'; readonly peer: NodeId }
  /** Replaces the peer addresses on disk, from which the next run rejoins. */
  | { readonly type: 'peers'; readonly peers: readonly (readonly [NodeId, readonly Address[]])[] }
  | { readonly type: 'event'; readonly event: MemberEvent; readonly member: MemberSnapshot }
  /** A new document arrived from another node. */
  | { readonly type: 'document'; readonly bytes: Uint8Array }
  /**
   * Another running daemon uses this node's key, which means that the data directory was copied. `addresses` holds the
   * other daemon's addresses, if known.
   */
  | { readonly type: 'duplicateIdentity'; readonly addresses: readonly Address[] | undefined }

export type MemberEvent = 'join' | 'update' | 'suspect' | 'failed' | 'leave' | 'away' | 'overdue' | 'reap'

/** The membership state machine, implemented in machine.ts. */
export interface Membership {
  /** Handles one input and returns the effects to perform, in order. `now` must never decrease. */
  step(now: Millis, input: MembershipInput): MembershipEffect[]
  members(): readonly MemberSnapshot[]
  member(node: NodeId): MemberSnapshot | undefined
  /**
   * Returns the nodes that may have changed since the last call. The first call returns all nodes. Supports only one
   * consumer.
   */
  changes(): readonly NodeId[]
  /** Returns only a member's status. Cheaper than `member`, for callers that look up many nodes. */
  status(node: NodeId): Status | undefined
  record(node: NodeId): Statement<NodeRecord> | undefined
  healthReport(node: NodeId): Statement<HealthReport> | undefined
  /** The statements about intermittent members, for the next run to restore. */
  devices(): DeviceSnapshot
  /** Whether a device is listed only because this node remembers it from before a restart or suspend. */
  isRestored(node: NodeId): boolean
  /** Peers that currently have a link to this node. */
  links(): readonly NodeId[]
  /**
   * Whether the first sync with a peer has completed. Until then the member table is incomplete, because only
   * intermittent members are saved across restarts.
   */
  hasSynced(now: Millis): boolean
  /** Peers that the overlay assigns to this node as neighbours. */
  neighbours(): readonly NodeId[]
  /** True if a gossiped statement is new here and so worth forwarding. */
  news(heard: VerifiedStatement): boolean
  /** Whether this node already stores the gossiped document (such as a plan or policy), or has quota left for it. */
  hasRoomFor(document: Uint8Array): boolean
  /** True if the node's record was accepted in this run or an earlier one, and the node is not revoked. */
  knows(node: NodeId): boolean
  stats(): {
    /** Lifeguard's local health score, from 0 (healthy) to 8. A higher score lengthens this node's timeouts. */
    readonly healthScore: number
    readonly alive: number
    readonly failed: number
    readonly left: number
    readonly documents: number
    readonly documentBytes: number
    /** How often this node's network coordinate went out of range and was reset. */
    readonly coordinateResets: number
  }
  /** Returns one message per violated invariant. */
  invariants(): string[]
}
