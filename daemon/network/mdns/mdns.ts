import '../libp2p/patches/ed25519-only.ts'
import '../libp2p/patches/dns-decoder.ts'
import { createHash } from 'node:crypto'
import { type PeerDiscovery, start, stop } from '@libp2p/interface'
import { mdns } from '@libp2p/mdns'
import { multiaddr } from '@multiformats/multiaddr'
import type { Logger } from 'pino'
import { type Address, type NodeId, parseNodeId } from '../../../protocol/index.ts'
import { endpointOf, isLocalHost, parseAddress } from '../addresses/address.ts'
import { watchInterfaces } from '../addresses/interfaces.ts'
import type { Libp2pNode } from '../libp2p/node.ts'
import { replaceMdnsSocket } from '../libp2p/patches/index.ts'
import { silentLogger } from '../libp2p/silent-logger.ts'
import { multicastOnAllInterfaces } from './multicast.ts'

/** The interval between mDNS queries. It matters only after packet loss, since a new daemon queries immediately. */
const QUERY_INTERVAL_MS = 10_000
/**
 * Once a node has a link, its minimum interval between queries is this value times the number of hosts it has seen. The
 * whole LAN then sends about one query a second.
 */
const QUERY_PER_HOST_MS = 1_000
/** About this many nodes answer each query. If all did, traffic would grow with the square of the LAN's size. */
const ANSWERS = 10
/** Cap on the hosts counted for rate limiting. */
const MAX_SEEN = 4_096

/** The fleet's mDNS service name, hashed so that it does not reveal the fleet id. */
export function serviceTag(fleet: string): string {
  const hash = createHash('sha256').update(`fleetd/mdns/1\0${fleet}`).digest('hex')
  return `_${hash.slice(0, 32)}._udp.local`
}

/** Creates the mDNS discovery service without starting it. */
export function createDiscovery(
  { components }: { components: Pick<Libp2pNode['components'], 'peerId' | 'addressManager'> },
  fleet: string,
  addresses: () => readonly Address[],
  discovered: (peer: NodeId, addresses: readonly Address[]) => void,
): PeerDiscovery {
  const self = components.peerId.toString()
  const discovery = mdns({ serviceTag: serviceTag(fleet), interval: QUERY_INTERVAL_MS })({
    logger: silentLogger,
    // Announce only our advertised LAN addresses. libp2p's own list includes loopback and unadvertised addresses.
    addressManager: Object.assign(Object.create(components.addressManager), {
      getAddresses: () =>
        addresses()
          .filter(address => isLocalHost(endpointOf(address).host))
          .map(address => multiaddr(`${address}/p2p/${self}`)),
    }),
  })
  discovery.addEventListener('peer', ({ detail: { id, multiaddrs } }) => {
    try {
      const peer = parseNodeId(id.toString())
      if (peer !== self)
        discovered(
          peer,
          multiaddrs.slice(0, 16).map(address => parseAddress(address.toString())),
        )
    } catch {
      // Any host on the LAN can answer, so ignore invalid ids and addresses.
    }
  })
  return discovery
}

/** Rate-limits mDNS queries and answers according to the number of hosts seen. */
export function createMdnsLimiter(random: () => number, linked: () => boolean, isSilent = (): boolean => false) {
  const seen = new Set<NodeId>()
  let askedAt = Number.NEGATIVE_INFINITY
  return {
    saw(peer: NodeId): void {
      if (seen.size < MAX_SEEN) seen.add(peer)
    },
    /** Whether to send a query that is due at `now` (milliseconds on any clock). */
    mayAsk(now: number): boolean {
      if (isSilent() || (linked() && now - askedAt < seen.size * QUERY_PER_HOST_MS)) return false
      askedAt = now
      return true
    },
    mayAnswer: (): boolean => random() * seen.size < ANSWERS,
  }
}

export interface Announcement {
  readonly node: Libp2pNode
  /** Whether this node has any link to the fleet. */
  readonly linked: () => boolean
  /** Whether to send no queries, which a mobile network would charge for. */
  readonly isSilent: () => boolean
  readonly fleet: string
  /** Skip interfaces that have a public address. */
  readonly lanOnly: boolean
  readonly addresses: () => readonly Address[]
  readonly discovered: (peer: NodeId, addresses: readonly Address[]) => void
  readonly log: Logger
}

/**
 * Announces this node and discovers peers on every attached LAN, including LANs attached later. Resolves with a stop
 * function. If multicast is unavailable or port 5353 is in use, the problem is logged instead of thrown.
 */
export async function announce(init: Announcement): Promise<() => Promise<void>> {
  const { node, fleet, lanOnly, addresses, log } = init
  let limiter = createMdnsLimiter(Math.random, init.linked, init.isSilent)
  const discovery = createDiscovery(node, fleet, addresses, (peer, found) => {
    limiter.saw(peer)
    init.discovered(peer, found)
  })
  replaceMdnsSocket(discovery, () => multicastOnAllInterfaces(limiter, lanOnly, log))
  const startDiscovery = async (): Promise<void> => {
    // Reset the host count, since this may be a different LAN.
    limiter = createMdnsLimiter(Math.random, init.linked, init.isSilent)
    try {
      await start(discovery)
    } catch (error) {
      log.info(
        { reason: String(error) },
        'mDNS cannot be used on this host; peers on the LAN will not be discovered automatically',
      )
    }
  }
  const stopDiscovery = async (): Promise<void> => {
    try {
      await stop(discovery)
    } catch (error) {
      log.debug({ reason: String(error) }, 'mDNS did not stop cleanly')
    }
  }
  await startDiscovery()
  // Restart after each interface change, because a multicast group membership is lost when its interface goes away.
  let changes = Promise.resolve()
  const unwatch = watchInterfaces(() => {
    changes = changes.then(stopDiscovery).then(startDiscovery)
  })
  return async () => {
    unwatch()
    await changes
    await stopDiscovery()
  }
}
