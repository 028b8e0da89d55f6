import { randomBytes } from 'node:crypto'
import type { Logger } from 'pino'
import { type Address, FleetError, type KeyPair, LIMITS, type NodeId, nodeIdOf } from '../../../protocol/index.ts'
import { yieldIfBusy } from '../../base/round-budget.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { nextTurn } from '../../base/turns.ts'
import { addressOf, endpointOf } from '../addresses/address.ts'
import { type AdvertiseSettings, assertInterfacesExist } from '../addresses/advertised.ts'
import { watchInterfaces } from '../addresses/interfaces.ts'
import { resolveEndpoint } from '../addresses/names.ts'
import { createOwnAddresses, type OwnAddresses } from '../addresses/own-addresses.ts'
import { type FindEndpoints, findEndpoints, inDialOrder } from '../addresses/peer-endpoints.ts'
import { defaultRoutes } from '../addresses/routes.ts'
import { tcpProbe } from '../addresses/tcp-probe.ts'
import { createSessions, type Session, type Sessions } from '../admission/sessions.ts'
import { type Bulk, createBulk } from '../bulk/index.ts'
import { type Connections, createConnections } from '../links/connections.ts'
import { canDialBack } from '../links/dial.ts'
import { createLinks, type Links } from '../links/links.ts'
import { createPresence, type Presence } from '../links/presence.ts'
import {
  type Admission,
  type Channel,
  type MeteredNetwork,
  type Network,
  type NetworkEvents,
  UNMETERED,
} from '../network.ts'
import { isRelayed, type Relaying, startRelaying } from '../relay/index.ts'
import { ask, type SessionRequestHandler, serveRequests } from '../rpc/rpc.ts'
import { acceptFrom, openOver } from '../streams/channels.ts'
import { guardEvents, throttled } from './events.ts'
import { createNode, type Libp2pNode, listen } from './node.ts'
import { followSockets } from './sockets.ts'
import { TrafficMeter } from './traffic.ts'

export interface Libp2pNetworkOptions extends AdvertiseSettings {
  readonly key: KeyPair
  /** The addresses to listen on: `HOST:PORT`, `[IPV6]:PORT` or a multiaddr. Port 0 picks a free port. */
  readonly listen: readonly string[]
  /** Addresses that peers should dial, in the same formats as `listen`. If empty, the listen addresses are used. */
  readonly advertise: readonly string[]
  /** Whether to announce this node and discover other members on the LAN. */
  readonly mdns: boolean
  /** Never dial, accept or advertise anything but private, loopback and link-local addresses. */
  readonly lanOnly: boolean
  /** Relay for other members, and use relays when this node cannot be dialled. Ignored with `lanOnly`. */
  readonly relay: boolean
  /** Returns the addresses in a member's record. They are used to discover relays. */
  readonly addressesOf?: (node: NodeId) => readonly Address[]
  readonly metered?: MeteredNetwork
  readonly admission: Admission
  readonly log: Logger
}

/** Minimum interval between `heard` events for one peer; shorter than any probe interval. */
const HEARD_INTERVAL_MS = 200

/** The maximum number of DNS records used per name. */
const MAX_RECORDS = 256

/** The network's components, which exist only between `start` and `stop`. */
interface Running {
  readonly node: Libp2pNode
  readonly own: OwnAddresses
  readonly unwatch: () => void
  readonly sessions: Sessions
  readonly links: Links
  readonly bulk: Bulk
  readonly events: NetworkEvents
  readonly relaying: Relaying | undefined
  readonly connections: Connections
  readonly presence: Presence
}

/** The `Network` of a daemon, over libp2p: TCP, noise, yamux, gossipsub and mDNS. */
export function createLibp2pNetwork(options: Libp2pNetworkOptions): Network {
  const { key, admission, log, lanOnly, mdns, metered = UNMETERED } = options
  const self = nodeIdOf(key.publicKey)
  const boot = randomBytes(8).toString('hex')
  const requestHandlers = new Map<string, SessionRequestHandler>()
  const channelHandlers = new Map<string, (channel: Channel) => void>()
  const linked = new Map<NodeId, Session>()
  const heardAt = new Map<NodeId, number>()
  const meter = new TrafficMeter()
  let state: 'new' | 'running' | 'stopped' = 'new'
  let running: Running | undefined
  const endpointsOf: FindEndpoints = at => findEndpoints(at, running?.own.bound() ?? [], lanOnly)
  const direct = (): readonly Address[] => running?.own.direct() ?? []
  const addresses = (): readonly Address[] => running?.own.withRelayed(running.relaying?.addresses() ?? []) ?? []
  const serve = (service: string, handler: SessionRequestHandler): void => {
    requestHandlers.set(service, handler)
    meter.addService(service)
  }

  async function start(given: NetworkEvents): Promise<void> {
    if (state !== 'new') throw new FleetError('internal', 'internal error: cannot start peer networking a second time')
    assertInterfacesExist(options.interfaces ?? [])
    state = 'running'
    const gossip: NetworkEvents['gossip'] = (topic, message, from) => {
      meter.heard(topic)
      return given.gossip(topic, message, from)
    }
    const events = guardEvents({ ...given, gossip }, log, () => running !== undefined)
    const sockets = followSockets(log)
    await yieldIfBusy()
    const node = await createNode({ key, lanOnly, onConnection: each => meter.connected(each) }, socket =>
      running === undefined ? socket.destroy() : running.bulk.take(socket),
    )
    const unwatch = watchHostNetwork(sockets, move)
    try {
      await yieldIfBusy()
      const heard = throttled(HEARD_INTERVAL_MS, events.heard, heardAt)
      const sessions = await createSessions({ libp2p: node.libp2p, self, boot, admission, log, heard })
      const links = await createLinks(sessions, self, linkEvents(events), log)
      await serveRequests(sessions, requestHandlers)
      await acceptFrom(sessions, channelHandlers)
      const bulk = createBulk({
        lanOnly,
        endpointsOf,
        addresses: direct,
        ask: (session, service, signal) => ask(session, service, new Uint8Array(), signal),
        serve,
        handlers: channelHandlers,
        heard,
        log,
      })
      const relaying = options.relay && !lanOnly ? await relayingOver(node, sessions, events) : undefined
      const connections = createConnections({
        self,
        admission,
        node,
        sessions,
        links,
        linked,
        bulk,
        relaying,
        endpointsOf,
        isMeteredLink: metered.isMeteredLink,
      })
      const fleet = (): string | undefined => running && admission.credentials()?.fleet
      const presence = createPresence({
        node,
        sessions,
        linked,
        events,
        metered,
        mdns,
        lanOnly,
        log,
        fleet,
        addresses: direct,
      })
      const own = createOwnAddresses(options, log)
      running = { node, own, unwatch, sessions, links, bulk, events, relaying, connections, presence }
      // Listen last, so that no peer connects before everything is ready.
      await presence.update()
      await nextTurn()
      const bound = await listen(node, options.listen, log)
      use().own.listening(bound)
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
        running?.presence.gossip()?.join(session)
        running?.relaying?.scheduleCheck(session.peer)
        events.linkUp(session.peer)
      },
      down(session: Session, cause: 'closed' | 'reset') {
        linked.delete(session.peer)
        running?.presence.gossip()?.leave(session)
        events.linkDown(session.peer, cause)
        running?.relaying?.linkDown()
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
      isMetered: metered.isSelfMetered,
      alwaysOn: metered.alwaysOn,
      addressesOf: options.addressesOf ?? (() => []),
      connect: async (peer, at) => use().connections.connect(peer, at, timeLimit(2 * LIMITS.admission)),
      request: async (peer, service, body, signal) =>
        ask(await use().connections.sessionForCall(peer, { signal }), service, body, signal),
      serve,
      dialBack: (peer, at, signal) =>
        canDialBack({ libp2p: node.libp2p, endpointsOf }, peer, at, remoteIpOf(linked.get(peer)), signal),
      changed: () => events.moved?.(addresses()),
      log,
    })
  }

  async function stop(): Promise<void> {
    state = 'stopped'
    const last = running
    running = undefined
    if (last === undefined) return
    last.connections.stop()
    last.unwatch()
    last.bulk.stop()
    await last.relaying?.stop()
    await Promise.all(last.links.peers().map(peer => last.links.close(peer)))
    await last.presence.update()
    await last.node.libp2p.stop()
  }

  /** Advertises changed addresses. */
  function move(): void {
    if (running === undefined || !running.own.refresh()) return
    running.relaying?.scheduleCheck()
    running.events.moved?.(addresses())
  }

  function use(): Running {
    if (running === undefined)
      throw new FleetError('unavailable', 'cannot contact peers: fleetd is starting or stopping')
    return running
  }

  return {
    self,
    addresses,
    start,
    stop,
    reconsider() {
      if (running === undefined) return
      running.sessions.reconsider()
      void running.presence.update()
    },
    connect: async (node, at, signal) => use().connections.connect(node, at, signal),
    async tcpProbe(at, timeout) {
      const { certain, bridges } = await endpointsOf(at)
      return certain.length === 0 || running === undefined ? 'none' : tcpProbe(certain, timeout, bridges)
    },
    resolve: name => resolveName(name, lanOnly, endpointsOf),
    disconnect: node => void running?.connections.disconnect(node),
    release: node => running?.connections.release(node),
    links: () => running?.links.peers() ?? [],
    routeTo(node) {
      const session = linked.get(node) ?? running?.sessions.of(node)[0]
      return session && (isRelayed(session.connection) ? 'relayed' : 'direct')
    },
    send: (node, frame) => running?.links.send(node, frame) ?? false,
    heartbeat: node => linked.get(node)?.beat(),
    publish: (topic, message) => running?.presence.gossip()?.publish(topic, message),
    traffic: () => meter.read(),
    silentFor: peer => performance.now() - (heardAt.get(peer) ?? Number.NEGATIVE_INFINITY),
    async request(node, service, body, given) {
      meter.requested(service)
      return use().connections.call(node, given, session => ask(session, service, body, given.signal))
    },
    serve,
    openChannel: async (node, service, given) =>
      use().connections.call(
        node,
        given,
        async session =>
          (await use().bulk.open(session, service, given.signal)) ?? openOver(session, service, given.signal),
      ),
    acceptChannels: (service, handler) => void channelHandlers.set(service, handler),
  }
}

/** Calls `onChange` when the host's interfaces or default routes change. Returns a function that stops watching. */
function watchHostNetwork(sockets: ReturnType<typeof followSockets>, onChange: () => void): () => void {
  const unwatch = watchInterfaces(
    () => {
      void sockets.endStranded()
      onChange()
    },
    () => JSON.stringify(defaultRoutes()),
  )
  return () => {
    unwatch()
    sockets.close()
  }
}

async function resolveName(name: Address, lanOnly: boolean, endpointsOf: FindEndpoints): Promise<Address[]> {
  const records = await resolveEndpoint(endpointOf(name), lanOnly)
  // Pass each DNS record separately: `endpointsOf` expects one host's addresses, but the records may name several
  // hosts.
  const found = await Promise.all(records.slice(0, MAX_RECORDS).map(record => endpointsOf([addressOf(record)])))
  return found.flatMap(inDialOrder).map(addressOf)
}

/** The remote IP address of a direct connection. */
function remoteIpOf(session: Session | undefined): string | undefined {
  if (session === undefined || isRelayed(session.connection)) return undefined
  return session.connection.remoteAddr.nodeAddress().address
}
