import './promise-with-resolvers.ts'
import { randomBytes } from 'node:crypto'
import type { Logger } from 'pino'
import { type Address, FleetError, type KeyPair, LIMITS, type NodeId, nodeIdOf } from '../../protocol/index.ts'
import { addressOf, type Endpoint, endpointOf } from './address.ts'
import { type AdvertiseSettings, advertisedAddresses, assertInterfacesExist } from './advertised.ts'
import { type Bulk, createBulk } from './bulk/index.ts'
import { acceptFrom, CHANNEL_PROTOCOL, openOver } from './channels.ts'
import { canDialBack, dial, untilAborted } from './dial.ts'
import { guardEvents, throttled } from './events.ts'
import { createGossip, type Gossip } from './gossip.ts'
import { watchInterfaces } from './interfaces.ts'
import { createLinks, type Links } from './links.ts'
import { announce } from './mdns.ts'
import { resolveEndpoint } from './names.ts'
import type { Admission, Channel, Network, NetworkEvents } from './network.ts'
import { DialError } from './network.ts'
import { createNode, type Libp2pNode, listen } from './node.ts'
import { type FindEndpoints, findEndpoints, inDialOrder } from './peer-endpoints.ts'
import { isRelayed, type RelayedAddress, type Relaying, startRelaying } from './relay/index.ts'
import { defaultRoutes } from './routes.ts'
import { ask, RPC_PROTOCOL, type SessionRequestHandler, serveRequests } from './rpc.ts'
import { createSessions, type Session, type Sessions } from './sessions.ts'
import { followSockets } from './sockets.ts'
import { tcpProbe } from './tcp-probe.ts'

export interface Libp2pNetworkOptions extends AdvertiseSettings {
  readonly key: KeyPair
  /** `HOST:PORT`, `[IPV6]:PORT` or a multiaddr; port 0 picks one. */
  readonly listen: readonly string[]
  /** Addresses that peers should dial, in the same forms. Empty means the listen addresses. */
  readonly advertise: readonly string[]
  /** Announce ourselves to our fleet on the LAN and look for it there. */
  readonly mdns: boolean
  /** Never dial, accept or advertise anything but private, loopback and link-local addresses. */
  readonly lanOnly: boolean
  /** Relay for other members, and use relays when this node cannot be dialled. Ignored with `lanOnly`. */
  readonly relay: boolean
  readonly admission: Admission
  readonly log: Logger
}

/** A connection with no link or stream is closed after one to two of these intervals. */
const IDLE_SWEEP_MS = 30_000
/** Existing connections to try for a link before the dial fails. A simultaneous open can leave two. */
const MAX_STALE = 2
/** A connection that stays silent this long while a request times out is presumed dead. */
const SILENCE_MS = 1_000
/** Minimum interval between `heard` events for one peer; shorter than any probe interval. */
const HEARD_INTERVAL_MS = 200

/** Limit on the records that are used of one DNS name. */
const MAX_RECORDS = 256

/** Everything that exists between `start` and `stop`. */
interface Running {
  readonly node: Libp2pNode
  bound: readonly Endpoint[]
  /** The direct addresses that were last advertised. */
  direct: readonly Address[]
  /** How far the host's interfaces reached when `direct` was chosen. */
  reach: number
  /** The host has lost the interfaces that lead to its peers. */
  cutOff: boolean
  readonly unwatch: () => void
  readonly sessions: Sessions
  readonly links: Links
  readonly bulk: Bulk
  readonly events: NetworkEvents
  readonly relaying: Relaying | undefined
  readonly sweep: NodeJS.Timeout
  /** Undefined until this node belongs to a fleet. */
  presence: Presence | undefined
}

/** The services that depend on the fleet id: gossip and mDNS. */
interface Presence {
  readonly fleet: string
  readonly gossip: Gossip
  readonly silence: () => Promise<void>
}

/** The `Network` of a daemon, over libp2p: TCP, noise, yamux, gossipsub and mDNS. */
export function createLibp2pNetwork(options: Libp2pNetworkOptions): Network {
  const { key, admission, log, lanOnly } = options
  const self = nodeIdOf(key.publicKey)
  const boot = randomBytes(8).toString('hex')
  const requestHandlers = new Map<string, SessionRequestHandler>()
  const channelHandlers = new Map<string, (channel: Channel) => void>()
  const linked = new Map<NodeId, Session>()
  /** The dial in progress for each node, so that concurrent callers can share it. */
  const dialing = new Map<NodeId, { readonly attempt: Promise<unknown>; readonly at: readonly Address[] }>()
  let state: 'new' | 'running' | 'stopped' = 'new'
  let running: Running | undefined
  /** Serializes changes of presence. */
  let changes: Promise<void> = Promise.resolve()
  const endpointsOf: FindEndpoints = at => findEndpoints(at, running?.bound ?? [], lanOnly)

  async function start(given: NetworkEvents): Promise<void> {
    if (state !== 'new') throw new FleetError('internal', 'the network was already started')
    assertInterfacesExist(options.interfaces ?? [])
    state = 'running'
    const events = guardEvents(given, log, () => running !== undefined)
    const sockets = followSockets(log)
    const node = await createNode(options, socket =>
      running === undefined ? socket.destroy() : running.bulk.take(socket),
    )
    const unwatchInterfaces = watchInterfaces(
      () => {
        void sockets.endStranded()
        move()
      },
      () => JSON.stringify(defaultRoutes()),
    )
    const unwatch = (): void => {
      unwatchInterfaces()
      sockets.close()
    }
    try {
      const heard = throttled(HEARD_INTERVAL_MS, events.heard)
      const sessions = await createSessions({ libp2p: node.libp2p, self, boot, admission, log, heard })
      const links = await createLinks(sessions, self, linkEvents(events), log)
      await serveRequests(sessions, requestHandlers)
      await acceptFrom(sessions, channelHandlers)
      const bulk = createBulk({
        lanOnly,
        endpointsOf,
        addresses: direct,
        ask: (session, service, signal) => ask(session, service, new Uint8Array(), signal),
        serve: (service, handler) => void requestHandlers.set(service, handler),
        handlers: channelHandlers,
        heard,
        log,
      })
      const sweep = setInterval(() => closeIdle(sessions, links, bulk), IDLE_SWEEP_MS)
      sweep.unref()
      running = {
        node,
        bound: [],
        direct: [],
        reach: 0,
        cutOff: false,
        unwatch,
        sessions,
        links,
        bulk,
        events,
        relaying: options.relay && !lanOnly ? await relayingOver(node, sessions, events) : undefined,
        sweep,
        presence: undefined,
      }
      // Listen last, so that no peer connects before everything is ready.
      await changePresence(running)
      running.bound = await listen(node, options.listen, log)
      const advertised = advertisedAddresses(running.bound, options)
      running.direct = advertised.addresses
      running.reach = advertised.reach
      if (running.direct.length === 0)
        log.warn('this host has no address to advertise yet, so peers cannot dial it; check --interface and --lan-only')
    } catch (error) {
      unwatch()
      await stop()
      await node.libp2p.stop()
      throw error
    }
  }

  function linkEvents(events: NetworkEvents) {
    return {
      up(session: Session) {
        linked.set(session.peer, session)
        running?.presence?.gossip.join(session)
        running?.relaying?.look(session.peer)
        events.linkUp(session.peer)
      },
      down(session: Session, cause: 'closed' | 'reset') {
        linked.delete(session.peer)
        running?.presence?.gossip.leave(session)
        events.linkDown(session.peer, cause)
      },
      frame: events.frame,
    }
  }

  function relayingOver(node: Libp2pNode, sessions: Sessions, events: NetworkEvents): Promise<Relaying> {
    return startRelaying({
      self,
      node,
      sessions,
      direct,
      linked: () => linked.values(),
      request: async (peer, service, body, signal) =>
        ask(await sessionForCall(peer, { signal }), service, body, signal),
      serve: (service, handler) => void requestHandlers.set(service, handler),
      dialBack: (peer, at, signal) =>
        canDialBack({ libp2p: node.libp2p, endpointsOf }, peer, at, remoteIpOf(linked.get(peer)), signal),
      changed: () => events.moved?.(addresses()),
      log,
    })
  }

  /** Restarts gossip and mDNS if the credentials now name a different fleet. */
  function changePresence(of: Running): Promise<void> {
    changes = changes.then(async () => {
      const fleet = running === of ? admission.credentials()?.fleet : undefined
      if (of.presence?.fleet === fleet) return
      const old = of.presence
      of.presence = undefined
      await old?.silence()
      await old?.gossip.stop()
      if (fleet === undefined) return
      const gossip = await createGossip(of.node, of.sessions, fleet, of.events.gossip, log)
      const silence = options.mdns
        ? await announce({
            ...{ node: of.node, fleet, lanOnly, addresses: direct, discovered: of.events.discovered, log },
            linked: () => linked.size > 0,
          })
        : async () => {}
      of.presence = { fleet, gossip, silence }
      for (const session of linked.values()) gossip.join(session)
    })
    changes = changes.catch(error => log.error({ reason: String(error) }, 'gossip could not be started'))
    return changes
  }

  async function stop(): Promise<void> {
    state = 'stopped'
    const last = running
    running = undefined
    if (last === undefined) return
    clearInterval(last.sweep)
    last.unwatch()
    last.bulk.stop()
    await last.relaying?.stop()
    await Promise.all(last.links.peers().map(peer => last.links.close(peer)))
    await changePresence(last)
    await last.node.libp2p.stop()
  }

  const direct = (): readonly Address[] => running?.direct ?? []

  function addresses(): readonly Address[] {
    // Relayed addresses exist only while the direct ones do not work, so those must not crowd them out.
    const relayed = running?.relaying?.addresses() ?? []
    const room = Math.max(LIMITS.addresses / 2, LIMITS.addresses - relayed.length)
    return [...direct().slice(0, room), ...relayed].slice(0, LIMITS.addresses)
  }

  /** Advertises changed addresses. A host that has lost its network keeps the old list until it is back. */
  function move(): void {
    if (running === undefined || running.bound.length === 0) return
    const { addresses: now, reach } = advertisedAddresses(running.bound, options)
    // A container bridge stays up when the cable is pulled.
    const lost = reach === 0 || reach < running.reach
    const back = running.cutOff && !lost
    running.cutOff = lost
    if (!lost) running.reach = reach
    if (lost || (now.join() === running.direct.join() && !back)) return
    running.direct = now
    log.info({ addresses: now }, "this host's addresses changed, or its network came back")
    running.relaying?.look()
    running.events.moved?.(addresses())
  }

  function use(): Running {
    if (running === undefined) throw new FleetError('unavailable', 'the network is not running')
    return running
  }

  /** An admitted connection to `node`, made at `at` when there is none. */
  async function sessionWith(
    of: Running,
    node: NodeId | undefined,
    at: readonly Address[],
    signal: AbortSignal,
  ): Promise<Session> {
    const have = () => (node === undefined ? undefined : (linked.get(node) ?? of.sessions.of(node)[0]))
    while (node !== undefined && have() === undefined) {
      const other = dialing.get(node)
      // Do not wait for a dial to other addresses: the node may have moved since it started.
      if (other === undefined || at.some(address => !other.at.includes(address))) break
      await untilAborted(Promise.allSettled([other.attempt]), signal)
    }
    const existing = have()
    if (existing !== undefined) return existing
    if (admission.credentials() === undefined) throw new DialError('stranger', 'this daemon has not joined a fleet yet')
    if (node === self) throw new DialError('stranger', "cannot dial this daemon's own node id")
    const dialer = { libp2p: of.node.libp2p, sessions: of.sessions, endpointsOf, through: through(of) }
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
    return untilAborted(attempt, signal)
  }

  /** Returns a function that dials a node through a relay, connecting to the relay first if needed. */
  function through(of: Running) {
    const { relaying } = of
    if (relaying === undefined) return undefined
    return async (node: NodeId, via: RelayedAddress, signal: AbortSignal) => {
      if (via.relay === self)
        throw new DialError('unreachable', `${node} uses this node as its relay, but is not connected to it`)
      await sessionWith(of, via.relay, [via.at], signal)
      return relaying.dial(node, via, signal)
    }
  }

  async function sessionForCall(
    node: NodeId,
    { signal, addresses: at = [] }: { signal: AbortSignal; addresses?: readonly Address[] },
  ): Promise<Session> {
    try {
      return await sessionWith(use(), node, at, signal)
    } catch (error) {
      if (!(error instanceof DialError)) throw error
      const code = error.failure === 'timeout' || error.failure === 'aborted' ? 'timeout' : 'unavailable'
      throw new FleetError(code, `cannot reach ${node}: ${error.message}`, { cause: error })
    }
  }

  /**
   * Retires a connection that stayed silent during a timed-out request, so that the next request dials again. TCP would
   * take 15 minutes to notice. Connections with a link are left to the failure detector.
   */
  function retireIfSilent(session: Session, since: number, { aborted }: AbortSignal): void {
    const isSilent = session.heardAt() < since && performance.now() - since > SILENCE_MS
    if (aborted && isSilent && linked.get(session.peer) !== session) session.retire()
  }

  async function connect(node: NodeId | undefined, at: readonly Address[], signal: AbortSignal): Promise<NodeId> {
    const of = use()
    for (let stale = 0; ; stale++) {
      if (node !== undefined && of.links.has(node)) return node
      const before = new Set(node === undefined ? [] : of.sessions.of(node))
      const session = await sessionWith(of, node, at, signal)
      try {
        await untilAborted(of.links.open(session), signal)
        return session.peer
      } catch (cause) {
        if (signal.aborted) throw new DialError('aborted', 'the dial was cancelled', { cause })
        session.abort(new Error('could not open a link on this connection'))
        // An existing connection may be closing or silently dead, so try another.
        if (before.has(session) && stale < MAX_STALE) continue
        throw new DialError('timeout', `${session.peer} was reached but opened no link`, { cause })
      }
    }
  }

  async function disconnect(node: NodeId): Promise<void> {
    const of = use()
    const sessions = [...of.sessions.of(node)]
    for (const session of sessions) session.retire()
    await of.links.close(node)
    for (const session of sessions) session.close()
  }

  return {
    self,
    addresses,
    start,
    stop,
    reconsider() {
      if (running === undefined) return
      running.sessions.reconsider()
      void changePresence(running)
    },
    connect,
    async tcpProbe(at, timeout) {
      const { certain, bridges } = await endpointsOf(at)
      return certain.length === 0 || running === undefined ? 'none' : tcpProbe(certain, timeout, bridges)
    },
    async resolve(name) {
      const records = await resolveEndpoint(endpointOf(name), lanOnly)
      // One by one, because each record may be another host.
      const found = await Promise.all(records.slice(0, MAX_RECORDS).map(record => endpointsOf([addressOf(record)])))
      return found.flatMap(inDialOrder).map(addressOf)
    },
    disconnect: node => void (running !== undefined && disconnect(node)),
    release(node) {
      if (running === undefined) return
      const { sessions, bulk } = running
      if (!sessions.of(node).some(session => bulk.uses(session) || carriesCall(session))) void disconnect(node)
    },
    links: () => running?.links.peers() ?? [],
    send: (node, frame) => running?.links.send(node, frame) ?? false,
    heartbeat: node => linked.get(node)?.beat(),
    publish: (topic, message) => running?.presence?.gossip.publish(topic, message),
    async request(node, service, body, given) {
      const session = await sessionForCall(node, given)
      const began = performance.now()
      try {
        return await ask(session, service, body, given.signal)
      } catch (error) {
        retireIfSilent(session, began, given.signal)
        throw error
      }
    },
    serve: (service, handler) => void requestHandlers.set(service, handler),
    async openChannel(node, service, given) {
      const session = await sessionForCall(node, given)
      const began = performance.now()
      try {
        return (
          (await use().bulk.open(session, service, given.signal)) ?? (await openOver(session, service, given.signal))
        )
      } catch (error) {
        retireIfSilent(session, began, given.signal)
        throw error
      }
    },
    acceptChannels: (service, handler) => void channelHandlers.set(service, handler),
  }
}

/** The remote IP address of a direct connection. */
function remoteIpOf(session: Session | undefined): string | undefined {
  if (session === undefined || isRelayed(session.connection)) return undefined
  return session.connection.remoteAddr.nodeAddress().address
}

/** Whether a request or a channel is open on a connection, in either direction. */
function carriesCall({ connection }: Session): boolean {
  return connection.streams.some(({ protocol }) => protocol === RPC_PROTOCOL || protocol === CHANNEL_PROTOCOL)
}

const idle = new WeakSet<Session>()

/**
 * Closes connections that have been unused for two sweeps, and sends a keepalive on the rest. libp2p's TCP transport
 * drops a connection after two silent minutes, even while its bulk connections are busy.
 */
function closeIdle(sessions: Sessions, links: Links, bulk: Bulk): void {
  for (const session of [...sessions.all()]) {
    const used = links.has(session.peer) || session.connection.streams.length > 0 || bulk.uses(session)
    if (used) {
      idle.delete(session)
      session.beat()
    } else if (idle.has(session)) session.close()
    else idle.add(session)
  }
}
