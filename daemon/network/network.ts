import type { Address, NodeId } from '../../protocol/index.ts'

/** Gossip topics of a fleet. Image bytes never travel by gossip. fleetd 0.1 and 0.2 do not subscribe to `deltas`. */
export type Topic = 'members' | 'events' | 'rollouts' | 'deltas'

/**
 * A gossip validation result: forward the message, drop it (stale or duplicate), or drop it and penalize the sender.
 */
export type GossipVerdict = 'accept' | 'ignore' | 'reject'

/**
 * Why a dial failed. `refused` means that the port is closed, which is strong evidence that the process is gone.
 * `stranger` means that the peer is not the expected member.
 */
export type DialFailure = 'refused' | 'unreachable' | 'timeout' | 'stranger' | 'aborted'

/** The daemon's admission policy, which the network applies to every connection before any other traffic. */
export interface Admission {
  /** This node's fleet id and certificate. Without them, no connection is admitted in either direction. */
  credentials(): { fleet: string; certificate: Uint8Array } | undefined
  /**
   * Decides whether `certificate` currently admits `node` to the fleet. `dialled` is true for an outbound connection.
   * Never throws. The reason is logged locally and never sent.
   */
  judge(
    node: NodeId,
    certificate: Uint8Array,
    dialled: boolean,
  ): { admitted: true } | { admitted: false; reason: string }
}

/** An allocator for frame buffers. */
export interface FrameMemory {
  /** Returns an uninitialized buffer. */
  take(bytes: number): Buffer
  /**
   * Returns a buffer to the pool, at most once, when no view of it is in use. Optional: unreturned buffers are
   * garbage-collected.
   */
  giveBack(bytes: Uint8Array): void
}

/** A two-way stream of frames of at most LIMITS.channelFrame bytes, for bulk data. Closing either end ends `frames`. */
export interface Channel {
  readonly peer: NodeId
  /**
   * Resolves when the transport has taken the frame, which gives back-pressure. Rejects with `unavailable` once closed.
   * Pass `headroom` for a frame from `memory`: the length prefix is written into that many bytes before it, and the
   * buffer is released after sending.
   */
  send(frame: Uint8Array, headroom?: number): Promise<void>
  /** The allocator for sent and received frames. Give a received frame back when done with it. */
  readonly memory: FrameMemory
  readonly frames: AsyncIterable<Uint8Array>
  /** Bytes received, including an incomplete frame. On a slow link this is the only sign of progress. */
  readonly receivedBytes: number
  /** Closes the channel after sending queued frames. `discard` resets it instead, which even a stalled peer notices. */
  close(how?: { readonly discard: boolean }): void
}

export interface NetworkEvents {
  /** An admitted peer can now be sent frames. */
  linkUp(peer: NodeId): void
  /** A link went down. `reset` means that it ended without a goodbye frame, as when the peer's process dies. */
  linkDown(peer: NodeId, cause: 'closed' | 'reset'): void
  /** A frame came over a link. */
  frame(peer: NodeId, frame: Uint8Array): void
  /** Validates a gossiped message. `from` is the neighbour that forwarded it, not its author. */
  gossip(topic: Topic, message: Uint8Array, from: NodeId): GossipVerdict
  /** Data arrived from this peer on any stream, which shows that it is alive. */
  heard(peer: NodeId): void
  /** mDNS saw a node that announces our fleet on this LAN. */
  discovered(peer: NodeId, addresses: readonly Address[]): void
  /** This host's addresses changed, or its network came back. Not called when it loses all addresses. */
  moved?(addresses: readonly Address[]): void
}

/** Handles one request. A thrown error reaches the caller as a FleetError with the same code and message. */
export type RequestHandler = (from: NodeId, body: Uint8Array, signal: AbortSignal) => Promise<Uint8Array> | Uint8Array

/** Opens, closes and uses the long-lived links that the membership protocol runs over. */
export interface LinkTransport {
  /**
   * Ensures an admitted connection with an open link, and resolves with the peer's id. Pass undefined for `node` if
   * only the address is known. Rejects with DialError.
   */
  connect(node: NodeId | undefined, addresses: readonly Address[], signal: AbortSignal): Promise<NodeId>
  /**
   * Sends a TCP probe, which the peer's kernel answers even if its daemon is busy. Returns `refused` only if every
   * usable address refused, and `none` after `timeout` milliseconds. Never probes this daemon, and never rejects.
   */
  tcpProbe(addresses: readonly Address[], timeout: number): Promise<'open' | 'refused' | 'none'>
  /** Closes all connections to a peer, with their streams. */
  disconnect(node: NodeId): void
  /** Like `disconnect`, but does nothing while a request, a channel or a relay reservation needs the connection. */
  release(node: NodeId): void
  /** Peers with an open link. */
  links(): readonly NodeId[]
  /** How this node is connected to a peer, with or without a link. Undefined if it is not. */
  routeTo(node: NodeId): 'direct' | 'relayed' | undefined

  /** Sends a frame of 1 to LIMITS.linkFrame bytes. Drops it and returns false if the link is missing or backed up. */
  send(node: NodeId, frame: Uint8Array): boolean
  /** Sends a heartbeat, which raises `heard` on the peer at half the cost of a frame. Does nothing without a link. */
  heartbeat(node: NodeId): void
}

/** Requests and bulk channels between any two members, which need no link. */
export interface RpcTransport {
  /**
   * Sends a request, dialling `addresses` if needed. Each message has at most LIMITS.rpcMessage bytes. Rejects with the
   * handler's FleetError, `unavailable` or `timeout`.
   */
  request(
    node: NodeId,
    service: string,
    body: Uint8Array,
    options: { signal: AbortSignal; addresses?: readonly Address[] },
  ): Promise<Uint8Array>
  /** Registers the handler of a service. Call before `start`. */
  serve(service: string, handler: RequestHandler): void

  /** Opens a bulk channel; dials when not connected. */
  openChannel(
    node: NodeId,
    service: string,
    options: { signal: AbortSignal; addresses?: readonly Address[] },
  ): Promise<Channel>
  /** Registers the handler for a service's incoming channels. Call before `start`. */
  acceptChannels(service: string, handler: (channel: Channel) => void): void
}

/** Traffic totals since the network was started. */
export interface NetworkTraffic {
  /** Bytes sent and received, excluding bulk channels that use a separate TLS connection. */
  readonly sentBytes: number
  readonly receivedBytes: number
  /** The number of inbound and outbound connections, whether or not their peer was admitted. */
  readonly connections: number
  /** The number of gossip messages received per topic, excluding duplicates. */
  readonly heard: ReadonlyMap<Topic, number>
  /** The number of requests that this node has sent, by service. */
  readonly requests: ReadonlyMap<string, number>
}

/**
 * The daemon's view of the network. Only admitted peers appear here; nothing is exchanged with any other.
 * libp2p.ts implements it, and the tests have an in-memory version. Both pass the same conformance suite.
 */
export interface Network extends LinkTransport, RpcTransport {
  readonly self: NodeId
  /** The advertised addresses, or else the listen addresses with wildcards expanded, best first. */
  addresses(): readonly Address[]
  /**
   * Resolves a DNS name, omitting this daemon's own addresses and addresses that it may not dial. Rejects with
   * `unavailable` if the lookup fails.
   */
  resolve(name: Address): Promise<readonly Address[]>
  /** Starts listening and delivering events. Rejects with `unavailable` if a port is in use. */
  start(events: NetworkEvents): Promise<void>
  /** Closes every link, channel and listener, and delivers no more events. Idempotent. */
  stop(): Promise<void>
  /** Call when credentials or revocations change: rechecks connected peers and updates the mDNS announcement. */
  reconsider(): void
  /**
   * Gossips a message to the other members. A duplicate within two minutes is dropped, and having no peers is not an
   * error. Throws `too-large` if the message is empty or longer than LIMITS.gossip bytes.
   */
  publish(topic: Topic, message: Uint8Array): void
  traffic(): NetworkTraffic
}

/** A failed dial. The failure detector uses `failure` to tell a dead process from an unreachable host. */
export class DialError extends Error {
  override readonly name = 'DialError'
  readonly failure: DialFailure

  constructor(failure: DialFailure, message: string, options?: { cause?: unknown }) {
    super(message, options)
    this.failure = failure
  }
}
