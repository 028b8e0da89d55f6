import type { Connection } from '@libp2p/interface'
import type { Logger } from 'pino'
import type { Address, NodeId } from '../../../protocol/index.ts'
import { everySeconds } from '../../base/every.ts'
import type { Session } from '../admission/sessions.ts'
import type { RequestHandler } from '../network.ts'
import { isRelayed, needsRelay, type RelayedAddress } from './address.ts'
import { createCircuits } from './circuits.ts'
import type { RelayContext } from './components.ts'
import { startRelayServer } from './hop.ts'
import { createReachability, decodeReached, encodeAddresses, REACH, serveReach } from './reachability.ts'
import { createReservations } from './reservations.ts'
import { createMeteredRelaySearch, createRelaySearch } from './search.ts'
import { createRelaySlots } from './slots.ts'

const TEND_INTERVAL_SECONDS = 3

export interface RelayingInit extends RelayContext {
  readonly self: NodeId
  /** Returns the session of each peer that has a link. */
  readonly linked: () => Iterable<Session>
  /** A metered host uses one relay, and rarely checks whether it still needs it. */
  readonly isMetered: () => boolean
  /** The always-on members that are alive, in random order. */
  readonly alwaysOn: () => readonly NodeId[]
  /** The addresses in a member's record. */
  readonly addressesOf: (peer: NodeId) => readonly Address[]
  /** Opens a link to a peer. The membership overlay later closes the link, unless a relay reservation is using it. */
  readonly connect: (peer: NodeId, addresses: readonly Address[]) => Promise<unknown>
  readonly request: (peer: NodeId, service: string, body: Uint8Array, signal: AbortSignal) => Promise<Uint8Array>
  readonly serve: (service: string, handler: RequestHandler) => void
  /** Whether the peer itself answers at one of the addresses, on a new connection. */
  readonly dialBack: (peer: NodeId, addresses: readonly Address[], signal: AbortSignal) => Promise<boolean>
  /** Called when the relayed addresses change. */
  readonly changed: () => void
  readonly log: Logger
}

export interface Relaying {
  /** Returns this node's relayed addresses, or an empty list while the node can be dialled directly. */
  addresses(): readonly Address[]
  /** Dials a node through a relay to which this node is already connected. */
  dial(node: NodeId, via: RelayedAddress, signal: AbortSignal): Promise<Connection>
  /** Schedules a reachability check. Pass `peer` after a new link, or nothing after an address change. */
  scheduleCheck(peer?: NodeId): void
  /** Call after a link has gone down. */
  linkDown(): void
  /** Whether this node relays for the peer, or the peer for this node. */
  hasReservation(peer: NodeId): boolean
  stop(): Promise<void>
}

/** Acts as a relay while this node can be dialled, and uses other relays while it cannot. */
export async function startRelaying(init: RelayingInit): Promise<Relaying> {
  const { self, direct, linked, addressesOf, request, isMetered, changed, log } = init
  let dialled = true
  const dialledByUs = (): readonly Session[] =>
    [...linked()].filter(({ connection }) => connection.direction === 'outbound' && !isRelayed(connection))

  const circuits = createCircuits(init, relay => reservations.uses(relay))
  const slots = createRelaySlots()
  const endCarrying = await startRelayServer(init, slots, () => dialled)
  // Skip peers that need a relay themselves. A peer behind the same NAT as this node may agree to relay before it
  // detects that outside hosts cannot reach it.
  const candidates = (): readonly Session[] => dialledByUs().filter(({ peer }) => !needsRelay(addressesOf(peer)))
  const reservations = createReservations({ self, circuits, candidates, isMetered, changed, log })
  const reachability = createReachability({
    isMetered,
    peers: () => dialledByUs().map(({ peer }) => peer),
    ask: async (peer, signal) => decodeReached(await request(peer, REACH, encodeAddresses(direct()), signal)),
    changed(now) {
      dialled = now
      log.info(now ? 'other members can dial this node again' : 'other members cannot dial this node')
      reservations.need(!now)
    },
  })
  init.serve(REACH, serveReach(init.dialBack))

  const search = createRelaySearch(self)
  const isMeteredSearchDue = createMeteredRelaySearch()
  const connect = (relay: NodeId, ...first: readonly Address[]): void =>
    void init
      .connect(relay, [...first, ...addressesOf(relay)])
      .catch(error => log.debug({ relay, reason: String(error) }, 'failed to connect to a relay'))
  const linkToRelay = (): void => {
    const peers = [...linked()].map(({ peer }) => peer)
    const isUrgent = !dialled && reservations.addresses().length === 0
    if (!isMetered()) {
      const via = search(performance.now(), { advertised: peers.flatMap(addressesOf), linked: peers, isUrgent })
      if (via !== undefined) connect(via.relay, via.at)
    } else if (isMeteredSearchDue(performance.now(), isUrgent)) {
      const relay = init.alwaysOn().find(node => !peers.includes(node) && !needsRelay(addressesOf(node)))
      if (relay !== undefined) connect(relay)
    }
  }
  const stopTending = everySeconds(TEND_INTERVAL_SECONDS, () => {
    reservations.tend()
    linkToRelay()
  })

  return {
    addresses: reservations.addresses,
    dial: circuits.dial,
    scheduleCheck(peer) {
      reachability.scheduleCheck(peer)
      reservations.tend()
    },
    linkDown: reservations.tend,
    hasReservation: peer => reservations.uses(peer) || (dialled && slots.get(peer) !== undefined),
    async stop() {
      stopTending()
      reservations.need(false)
      reachability.stop()
      await Promise.all([endCarrying(), circuits.stop()])
    },
  }
}
