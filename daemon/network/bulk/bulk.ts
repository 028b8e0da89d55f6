import { randomBytes } from 'node:crypto'
import { addAbortListener } from 'node:events'
import type { Server, Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'
import type { Logger } from 'pino'
import { type Address, FleetError, LIMITS, type NodeId } from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { addressOf, type Endpoint, isLocalHost } from '../addresses/address.ts'
import { type FindEndpoints, inDialOrder } from '../addresses/peer-endpoints.ts'
import type { Session } from '../admission/sessions.ts'
import type { Channel } from '../network.ts'
import { isRelayed } from '../relay/index.ts'
import type { SessionRequestHandler } from '../rpc/rpc.ts'
import { beginChannel, takeChannel } from '../streams/channels.ts'
import { createFrameMemory } from '../streams/frame-memory.ts'
import { BULK_SERVICE, type BulkOffer, decodeOffer, encodeOffer, OFFER_LIFETIME, SIZES } from './offer.ts'
import { bulkConnect, bulkServer, HANDSHAKE_TIMEOUT, socketFrames, type TlsEndpoint } from './tls.ts'

/**
 * The maximum number of unused offers (single-use keys for a bulk connection) issued to one peer. This also limits the
 * peer's pending connections.
 */
const MAX_OFFERS = 32
/** The maximum number of bulk connections that one peer may have open to this node. */
const MAX_OPEN = 64
/** The total time allowed for trying all of a peer's addresses. After that, the channel falls back to libp2p. */
const CONNECT_TIMEOUT_MS = 2_000
/**
 * The connect timeout on a slow link, in round-trip times. The TCP and TLS handshakes take two, and the rest allows for
 * queueing.
 */
const ROUND_TRIPS_ALLOWED = 4
/** The maximum number of addresses to try. */
const MAX_TRIED = 3
/** How long to use libp2p for a peer after a bulk connection to it has failed. */
const RETRY_AFTER_MS = 60_000

/**
 * Bulk channels over separate TLS connections, which Node.js encrypts natively at about twenty times the speed of
 * libp2p's Noise and yamux. Each connection is negotiated over an admitted session, and closes when that session ends.
 */
export interface Bulk {
  /** Accepts a socket that has started a TLS handshake. */
  take(socket: Socket): void
  /** Opens a bulk channel. Resolves undefined if that fails or `signal` aborts. Never rejects. */
  open(session: Session, service: string, signal: AbortSignal): Promise<Channel | undefined>
  /** Whether a session has bulk connections, and must not be closed as idle. */
  uses(session: Session): boolean
  stop(): void
}

export interface BulkInit {
  readonly lanOnly: boolean
  readonly endpointsOf: FindEndpoints
  readonly addresses: () => readonly Address[]
  readonly ask: (session: Session, service: string, signal: AbortSignal) => Promise<Uint8Array>
  readonly serve: (service: string, handler: SessionRequestHandler) => void
  /** Channel handlers by service name. */
  readonly handlers: ReadonlyMap<string, (channel: Channel) => void>
  readonly heard: (peer: NodeId) => void
  readonly log: Logger
}

interface IssuedOffer {
  readonly session: Session
  readonly secret: Uint8Array
  readonly timer: NodeJS.Timeout
}

export function createBulk(init: BulkInit): Bulk {
  const { lanOnly, handlers, heard, log } = init
  const offers = new Map<string, IssuedOffer>()
  const open = new Map<Session, Set<TLSSocket>>()
  const unreached = new Map<NodeId, number>()
  /** Maps each TLS connection to the offer that it used. */
  const taken = new WeakMap<TLSSocket, IssuedOffer>()
  const memory = createFrameMemory()
  /** Connections that have not finished their handshake, by remote address and port. */
  const arriving = new Map<string, Socket>()
  const originOf = ({ remoteAddress, remotePort }: Socket): string => `${remoteAddress} ${remotePort}`
  let server: Server | undefined

  const forget = (name: string): void => {
    clearTimeout(offers.get(name)?.timer)
    offers.delete(name)
  }
  const offersOf = (session: Session): number => [...offers.values()].filter(each => each.session === session).length

  // Issue a single-use key for a bulk connection. Tie the key to the session that requested it, since the peer may
  // already have dropped its other sessions.
  init.serve(BULK_SERVICE, (_peer, _body, _signal, session) => {
    if (offersOf(session) >= MAX_OFFERS || (open.get(session)?.size ?? 0) >= MAX_OPEN)
      throw new FleetError('unavailable', 'too many bulk connections are open or pending for the requesting peer')
    const name = randomBytes(SIZES.name).toString('hex')
    const secret = randomBytes(SIZES.secret)
    const timer = setTimeout(() => offers.delete(name), OFFER_LIFETIME).unref()
    offers.set(name, { session, secret, timer })
    return encodeOffer({ name, secret, addresses: init.addresses() })
  })

  /** Tracks a bulk connection and closes it when its session ends. */
  const keep = (session: Session, socket: TLSSocket): void => {
    const sockets = open.get(session) ?? new Set()
    open.set(session, sockets.add(socket))
    const listening = addAbortListener(session.closed, () => socket.destroy())
    socket.once('close', () => {
      listening[Symbol.dispose]()
      sockets.delete(socket)
      if (sockets.size === 0) open.delete(session)
    })
  }
  const framesOf = (session: Session, end: TlsEndpoint) =>
    socketFrames(end, LIMITS.channelFrame, memory, () => heard(session.peer))

  const accept = (end: TlsEndpoint): void => {
    const { socket } = end
    arriving.delete(originOf(socket))
    const session = taken.get(socket)?.session
    if (session === undefined || session.closed.aborted) return void socket.destroy()
    keep(session, socket)
    takeChannel(session.peer, framesOf(session, end), handlers).catch(error => {
      log.debug({ peer: session.peer, reason: String(error) }, 'rejected a bulk transfer connection from a peer')
      socket.destroy()
    })
  }
  const secretOf = (socket: TLSSocket, name: string): Uint8Array | undefined => {
    // After a HelloRetryRequest, a connection looks up its key a second time (RFC 8446, section 4.1.4).
    const offer = taken.get(socket) ?? offers.get(name)
    if (offer === undefined) return undefined
    forget(name) // an offer is valid for one connection
    taken.set(socket, offer)
    return offer.secret
  }

  /** The endpoints to try, starting with the host that the session is connected to. */
  const candidates = async (session: Session, offer: BulkOffer): Promise<readonly Endpoint[]> => {
    const { host, port } = endpointFrom(session)
    const dialled = session.connection.direction === 'outbound' ? [addressOf({ host, port })] : []
    const all = inDialOrder(await init.endpointsOf([...dialled, ...offer.addresses]))
    return [...all.filter(each => each.host === host), ...all.filter(each => each.host !== host)].slice(0, MAX_TRIED)
  }

  const connectTo = async (session: Session, signal: AbortSignal): Promise<TlsEndpoint> => {
    const askedAt = performance.now()
    const offer = decodeOffer(await init.ask(session, BULK_SERVICE, signal))
    const budgetMs = Math.min(
      HANDSHAKE_TIMEOUT,
      Math.max(CONNECT_TIMEOUT_MS, ROUND_TRIPS_ALLOWED * (performance.now() - askedAt)),
    )
    const failures: unknown[] = []
    const endpoints = await candidates(session, offer)
    for (const endpoint of endpoints) {
      const turn = timeLimit(budgetMs / endpoints.length, signal)
      try {
        return await bulkConnect(endpoint, offer, turn)
      } catch (error) {
        failures.push(error)
      }
    }
    throw new AggregateError(failures, failures.map(String).join('; '))
  }

  return {
    take(socket) {
      // If no peer has been invited to open a bulk connection, drop the socket without the cost of a TLS handshake.
      if (offers.size === 0 || (lanOnly && !isLocalHost(socket.remoteAddress ?? ''))) return void socket.destroy()
      server ??= bulkServer(secretOf, accept)
      const origin = originOf(socket)
      arriving.set(origin, socket)
      socket.once('close', () => arriving.get(origin) === socket && arriving.delete(origin))
      // Evict the oldest pending handshake.
      if (arriving.size > LIMITS.arriving) arriving.values().next().value!.destroy()
      server.emit('connection', socket)
    },
    async open(session, service, signal) {
      if (isRelayed(session.connection) || (unreached.get(session.peer) ?? 0) > performance.now()) return undefined
      let socket: TLSSocket | undefined
      try {
        const end = await connectTo(session, signal)
        socket = end.socket
        if (session.closed.aborted)
          throw new Error('the main connection to the peer closed while a bulk transfer connection was being opened')
        keep(session, socket)
        return await beginChannel(session.peer, framesOf(session, end), service)
      } catch (error) {
        socket?.destroy()
        if (!signal.aborted && !session.closed.aborted) {
          if (unreached.size > 1_000) unreached.clear()
          unreached.set(session.peer, performance.now() + RETRY_AFTER_MS)
          log.debug(
            { peer: session.peer, reason: String(error) },
            'failed to open a bulk transfer connection; using the main connection to the peer instead',
          )
        }
        return undefined
      }
    },
    uses: session => open.has(session),
    stop() {
      for (const name of [...offers.keys()]) forget(name)
      for (const sockets of open.values()) for (const socket of sockets) socket.destroy()
      server?.close()
    },
  }
}

/** The remote endpoint of a session. */
function endpointFrom({ connection }: Session): Endpoint {
  const { address, port } = connection.remoteAddr.nodeAddress()
  return { host: address, port: Number(port) }
}
