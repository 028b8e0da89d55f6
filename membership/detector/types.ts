import type { Coordinate, Millis, NodeId, Random } from '../../protocol/index.ts'
import type { Profile } from '../profiles.ts'
import type { SuspicionCause } from '../state/suspicion-cause.ts'
import type { Awareness } from './awareness.ts'

/** This node's position in the overlay. */
export interface DetectorTopology {
  /** The number of live members on the hash rings, which decide who probes whom. */
  size(): number
  /** The members that this node monitors for failure. */
  subjects(): readonly NodeId[]
  /** The members that observe this node. */
  observers(): readonly NodeId[]
  /**
   * If this node is intermittent, returns the members that it is linked to. The detector probes those links but raises
   * no suspicions.
   */
  attachments(): readonly NodeId[]
  /** Whether this node is on a metered link. */
  isMetered(): boolean
  /** Connected neighbours that can probe the member `subject` on this node's behalf. */
  relays(subject: NodeId): readonly NodeId[]
}

/** Recent traffic between this node and its peers. */
export interface DetectorTraffic {
  linked(node: NodeId): boolean
  /** When this node last sent the peer anything. */
  sentAt(node: NodeId): Millis | undefined
  /** When the peer was last heard from, directly or through gossip. */
  heardAt(node: NodeId): Millis | undefined
  /**
   * When this node last heard from the peer over a direct link. Relayed gossip does not count, because it also arrives
   * from members that this node cannot reach.
   */
  directAt(node: NodeId): Millis | undefined
  /** The number of round-trip times measured so far. */
  measurements(): number
  /** Estimates the round-trip time from this node to a node with the given coordinate. */
  predictedRtt(theirs: Coordinate): number
}

/**
 * The detector's output callbacks. They are called synchronously, so raising a suspicion can change the topology in the
 * middle of a `wake` call.
 */
export interface DetectorActions {
  sendHeartbeat(node: NodeId): void
  sendProbe(node: NodeId, serial: number): void
  askRelay(relay: NodeId, serial: number, subject: NodeId): void
  /** Starts a TCP probe of the subject's host. The result goes to `Detector.tcpProbed`. */
  tcpProbe(subject: NodeId): void
  measured(now: Millis, node: NodeId, rtt: number, coordinate: Coordinate): void
  suspect(node: NodeId, cause: SuspicionCause): void
  /** Reports a silent link, so that it can be closed and redialled. */
  deadLink(node: NodeId): void
}

export interface DetectorInit {
  readonly profile: Profile
  readonly awareness: Awareness
  readonly random: Random
  readonly topology: DetectorTopology
  readonly traffic: DetectorTraffic
  readonly actions: DetectorActions
}
