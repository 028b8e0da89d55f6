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
   * Never throws. The reason for a refusal is logged locally and never sent to the peer.
   */
  judge(
    node: NodeId,
    certificate: Uint8Array,
    dialled: boolean,
  ): { admitted: true } | { admitted: false; reason: string }
}

/** What the network needs to know about metered links. */
export interface MeteredNetwork {
  /** A metered host subscribes to no gossip, and makes fewer routine checks. Call `reconsider` when this changes. */
  isSelfMetered(): boolean
  isMeteredLink(peer: NodeId): boolean
  /** The always-on members that are alive, in random order. A metered host looks for a relay among them. */
  alwaysOn(): readonly NodeId[]
  /** The metered neighbours that need a message, which is not invalid. `isNews` is false if this node ignored it. */
  recipients(topic: Topic, message: Uint8Array, isNews: boolean): readonly NodeId[]
}

export const UNMETERED: MeteredNetwork = {
  isSelfMetered: () => false,
  isMeteredLink: () => false,
  alwaysOn: () => [],
  recipients: () => [],
}

/** An allocator for frame buffers. */
export interface FrameMemory {
  /** Returns an uninitialized buffer. */
  take(bytes: number): Buffer
  /**
   * Returns a buffer to the pool. Call this at most once per buffer, and only when no view of the buffer is in use.
   * Buffers that are not returned are simply garbage-collected.
   */
  giveBack(bytes: Uint8Array): void
}

/** A two-way stream of frames of at most LIMITS.channelFrame bytes, for bulk data. Closing either end ends `frames`. */
export interface Channel {
  readonly peer: NodeId
  /**
   * Resolves when the transport has taken the frame, which provides back-pressure. Rejects with `unavailable` once the
   * channel is closed. For a frame allocated from `memory`, pass `headroom`, the number of spare bytes before the
   * frame. The length prefix is then written there, and the buffer is released after sending.
   */
  send(frame: Uint8Array, headroom?: number): Promise<void>
  /** The allocator for sent and received frames. Give a received frame back when done with it. */
  readonly memory: FrameMemory
  readonly frames: AsyncIterable<Uint8Array>
  /** Bytes received, including an incomplete frame. On a slow link this is the only sign of progress. */
  readonly receivedBytes: number
  /**
   * Closes the channel after sending the queued frames. With `discard`, resets the channel instead, so that even a
   * stalled peer notices the close.
   */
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
  /** Data arrived from this peer on any stream, which shows that the peer is alive. */
  heard(peer: NodeId): void
  /** mDNS saw a node that announces our fleet on this LAN. */
  discovered(peer: NodeId, addresses: readonly Address[]): void
  /** Called when this host's addresses change or its network comes back, but not when the host loses all addresses. */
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
   * Sends a TCP probe, which the peer's kernel answers even if the peer's daemon is busy. Returns `refused` only if
   * every usable address refused, and `none` if there is no answer within `timeout` milliseconds. Skips this daemon's
   * own addresses, and never rejects.
   */
  tcpProbe(addresses: readonly Address[], timeout: number): Promise<'open' | 'refused' | 'none'>
  /** Closes all connections to a peer, with their streams. */
  disconnect(node: NodeId): void
  /** Like `disconnect`, but does nothing while a request, a channel or a relay reservation needs the connection. */
  release(node: NodeId): void
  /** Peers with an open link. */
  links(): readonly NodeId[]
  /**
   * Returns how this node is connected to a peer, or undefined if there is no connection. The connection need not carry
   * a link.
   */
  routeTo(node: NodeId): 'direct' | 'relayed' | undefined

  /**
   * Sends a frame of 1 to LIMITS.linkFrame bytes. If the link is missing or congested, drops the frame and returns
   * false.
   */
  send(node: NodeId, frame: Uint8Array): boolean
  /**
   * Sends a heartbeat, which triggers the peer's `heard` event and costs half as much as a frame. Does nothing if there
   * is no link to the peer.
   */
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
 * The daemon's interface to the network. It exposes only admitted peers, and exchanges no data with other peers. The
 * implementation in libp2p/libp2p-network.ts and the tests' in-memory implementation pass the same conformance suite.
 */
export interface Network extends LinkTransport, RpcTransport {
  readonly self: NodeId
  /** The advertised addresses, or else the listen addresses with wildcards expanded, best first. */
  addresses(): readonly Address[]
  /**
   * Resolves a DNS name, omitting this daemon's own addresses and any that the daemon is not allowed to dial. Rejects
   * with `unavailable` if the lookup fails.
   */
  resolve(name: Address): Promise<readonly Address[]>
  /** Starts listening and delivering events. Rejects with `unavailable` if a port is in use. */
  start(events: NetworkEvents): Promise<void>
  /** Closes every link, channel and listener, and delivers no more events. Idempotent. */
  stop(): Promise<void>
  /** Call when credentials, revocations or metering change: rechecks connected peers, gossip and mDNS. */
  reconsider(): void
  /**
   * Gossips a message to the other members. A duplicate within two minutes is dropped, and having no peers is not an
   * error. Throws `too-large` if the message is empty or longer than LIMITS.gossip bytes.
   */
  publish(topic: Topic, message: Uint8Array): void
  traffic(): NetworkTraffic
  /** The milliseconds since data last arrived from a peer, on any stream. Infinite if none has. */
  silentFor(peer: NodeId): number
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
