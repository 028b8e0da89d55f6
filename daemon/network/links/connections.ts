import { type Address, FleetError, type NodeId } from '../../../protocol/index.ts'
import type { FindEndpoints } from '../addresses/peer-endpoints.ts'
import type { Session, Sessions } from '../admission/sessions.ts'
import type { Bulk } from '../bulk/index.ts'
import type { Libp2pNode } from '../libp2p/node.ts'
import type { Admission, Network } from '../network.ts'
import { DialError } from '../network.ts'
import { HOP_PROTOCOL, type RelayedAddress, type Relaying } from '../relay/index.ts'
import { hasRequests } from '../rpc/rpc.ts'
import { CHANNEL_PROTOCOL } from '../streams/channels.ts'
import { dial, untilCancelled } from './dial.ts'
import type { Links } from './links.ts'
import { isDeadAfterTimeout } from './silence.ts'

/** A connection with no link or stream is closed after one to two of these intervals. */
const IDLE_SWEEP_MS = 30_000
/**
 * The maximum number of stale connections to skip when opening a link. One more fails the dial. Two peers that dial
 * each other at the same time can leave two such connections.
 */
const MAX_STALE = 2

interface CallOptions {
  readonly signal: AbortSignal
  readonly addresses?: readonly Address[]
}

/** Dials peers when a link or a call needs a connection, and closes connections that are unused or dead. */
export interface Connections extends Pick<Network, 'connect' | 'release'> {
  /** An admitted connection to `node`. Rejects with `timeout` or `unavailable`. */
  sessionForCall(node: NodeId, options: CallOptions): Promise<Session>
  /** Runs a request or opens a channel over an admitted connection to `node`, dialling if necessary. */
  call<T>(node: NodeId, options: CallOptions, run: (session: Session) => Promise<T>): Promise<T>
  disconnect(node: NodeId): Promise<void>
  stop(): void
}

interface ConnectionsInit {
  readonly self: NodeId
  readonly admission: Admission
  readonly node: Libp2pNode
  readonly sessions: Sessions
  readonly links: Links
  /** The session that carries each peer's link. */
  readonly linked: ReadonlyMap<NodeId, Session>
  readonly bulk: Bulk
  readonly relaying: Relaying | undefined
  readonly endpointsOf: FindEndpoints
  readonly isMeteredLink: (peer: NodeId) => boolean
}

export function createConnections(init: ConnectionsInit): Connections {
  const { self, admission, sessions, links, linked, bulk, relaying, endpointsOf } = init
  const { libp2p } = init.node
  /** The dial in progress for each node, so that concurrent callers can share it. */
  const dialing = new Map<NodeId, { readonly attempt: Promise<unknown>; readonly at: readonly Address[] }>()
  const sweep = setInterval(() => closeIdle(init), IDLE_SWEEP_MS)
  sweep.unref()

  /** Returns an admitted connection to `node`, dialling the addresses in `at` if there is none. */
  async function sessionWith(node: NodeId | undefined, at: readonly Address[], signal: AbortSignal): Promise<Session> {
    const have = () => (node === undefined ? undefined : (linked.get(node) ?? sessions.of(node)[0]))
    while (node !== undefined && have() === undefined) {
      const other = dialing.get(node)
      // Share a dial in progress only if it covers all of these addresses, since the node may have moved meanwhile.
      if (other === undefined || at.some(address => !other.at.includes(address))) break
      await untilCancelled(Promise.allSettled([other.attempt]), signal)
    }
    const existing = have()
    if (existing !== undefined) return existing
    if (admission.credentials() === undefined) throw new DialError('stranger', 'this daemon has not joined a fleet yet')
    if (node === self) throw new DialError('stranger', "cannot dial this daemon's own node id")
    const dialer = { libp2p, sessions, endpointsOf, through }
    if (node === undefined) return dial(dialer, node, at, signal)
    // The dial outlives the caller's signal, so that the next caller can reuse it. Restarting slow dials would add load
    // to hosts that are already busy.
    const attempt = dial(dialer, node, at, new AbortController().signal)
    const mine = { attempt, at }
    dialing.set(node, mine)
    attempt
      .catch(() => undefined)
      .finally(() => {
        if (dialing.get(node) === mine) dialing.delete(node)
      })
    return untilCancelled(attempt, signal)
  }

  /** Dials a node through a relay, connecting to the relay first if needed. */
  const through =
    relaying &&
    (async (node: NodeId, via: RelayedAddress, signal: AbortSignal) => {
      if (via.relay === self)
        throw new DialError(
          'unreachable',
          `${node} uses this node as its relay, but is not currently connected to this node`,
        )
      await sessionWith(via.relay, [via.at], signal)
      return relaying.dial(node, via, signal)
    })

  async function sessionForCall(node: NodeId, { signal, addresses: at = [] }: CallOptions): Promise<Session> {
    try {
      return await sessionWith(node, at, signal)
    } catch (error) {
      if (!(error instanceof DialError)) throw error
      const code = error.failure === 'timeout' || error.failure === 'aborted' ? 'timeout' : 'unavailable'
      throw new FleetError(code, `cannot reach ${node}: ${error.message}`, { cause: error })
    }
  }

  async function connect(node: NodeId | undefined, at: readonly Address[], signal: AbortSignal): Promise<NodeId> {
    for (let stale = 0; ; stale++) {
      if (node !== undefined && links.has(node)) return node
      const before = new Set(node === undefined ? [] : sessions.of(node))
      const session = await sessionWith(node, at, signal)
      try {
        await untilCancelled(links.open(session), signal)
        return session.peer
      } catch (cause) {
        if (signal.aborted) throw new DialError('aborted', 'the dial was cancelled', { cause })
        session.abort(new Error('could not open a membership link on this connection'))
        // An existing connection may be closing or silently dead, so try another.
        if (before.has(session) && stale < MAX_STALE) continue
        throw new DialError('timeout', `connected to ${session.peer}, but could not open a membership link`, { cause })
      }
    }
  }

  async function disconnect(node: NodeId): Promise<void> {
    const open = [...sessions.of(node)]
    for (const session of open) session.retire()
    await links.close(node)
    for (const session of open) session.close()
  }

  /**
   * Retires a connection that stayed silent during a timed-out request, so that the next request dials again. TCP would
   * take 15 minutes to detect a dead connection. Connections that carry a link are left to the failure detector.
   */
  function retireIfSilent(session: Session, since: number, { aborted }: AbortSignal): void {
    if (!aborted || linked.get(session.peer) === session) return
    if (isDeadAfterTimeout(session, since, performance.now())) session.retire()
  }

  return {
    connect,
    disconnect,
    sessionForCall,
    async call(node, options, run) {
      const session = await sessionForCall(node, options)
      const began = performance.now()
      try {
        return await run(session)
      } catch (error) {
        retireIfSilent(session, began, options.signal)
        throw error
      }
    },
    release(node) {
      if (relaying?.hasReservation(node) === true) return
      if (!sessions.of(node).some(session => bulk.uses(session) || carriesCall(session))) void disconnect(node)
    },
    stop: () => clearInterval(sweep),
  }
}

/** Whether a request, a channel or a relayed connection is open on a connection, in either direction. */
const carriesCall = (session: Session): boolean =>
  hasRequests(session) ||
  session.connection.streams.some(({ protocol }) => protocol === CHANNEL_PROTOCOL || protocol === HOP_PROTOCOL)

const idle = new WeakSet<Session>()

/**
 * Closes connections that have been unused for two sweeps, and sends a keepalive on those in use. Without it, libp2p's
 * TCP transport would drop a silent connection, even while the associated bulk connections are busy. A metered host keeps
 * its link alive with its own probes.
 */
function closeIdle({ sessions, links, linked, bulk, isMeteredLink }: ConnectionsInit): void {
  for (const session of [...sessions.all()]) {
    const used = links.has(session.peer) || session.connection.streams.length > 0 || bulk.uses(session)
    if (used) {
      idle.delete(session)
      if (linked.get(session.peer) !== session || !isMeteredLink(session.peer)) session.beat()
    } else if (idle.has(session)) session.close()
    else idle.add(session)
  }
}
