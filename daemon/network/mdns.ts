import './ed25519-only.ts'
import './mdns-packets.ts'
import './promise-with-resolvers.ts'
import { createHash } from 'node:crypto'
import { type PeerDiscovery, start, stop } from '@libp2p/interface'
import { mdns } from '@libp2p/mdns'
import { multiaddr } from '@multiformats/multiaddr'
import type { MulticastDNS } from 'multicast-dns'
import type { Logger } from 'pino'
import { type Address, type NodeId, parseNodeId } from '../../protocol/index.ts'
import { endpointOf, isLocalHost, parseAddress } from './address.ts'
import { watchInterfaces } from './interfaces.ts'
import { speakEverywhere } from './multicast.ts'
import type { Node } from './node.ts'
import { silentLogger } from './silent-logger.ts'

/** How often the LAN is asked. A new daemon asks at once, so this only matters after packets were lost. */
const QUERY_INTERVAL = 10_000
/** Who has found somebody asks once a second together with all others on the LAN, however many there are. Milliseconds. */
const QUERY_EACH = 1_000
/** So many answer a question, whoever it comes from: all hear all answers, and everybody's to everybody's questions would be the square of them. */
const ANSWERS = 10
/** Hosts that are counted. */
const MAX_SEEN = 4_096

/** What a fleet is called on the LAN: the same for all its nodes, and nothing to one who does not know its id. */
export function serviceTag(fleet: string): string {
  const hash = createHash('sha256').update(`fleetd/mdns/1\0${fleet}`).digest('hex')
  return `_${hash.slice(0, 32)}._udp.local`
}

/** Not started: what it makes of packets and whom it tells. */
export function createDiscovery(
  { components }: { components: Pick<Node['components'], 'peerId' | 'addressManager'> },
  fleet: string,
  addresses: () => readonly Address[],
  discovered: (peer: NodeId, addresses: readonly Address[]) => void,
): PeerDiscovery {
  const self = components.peerId.toString()
  const discovery = mdns({ serviceTag: serviceTag(fleet), interval: QUERY_INTERVAL })({
    logger: silentLogger,
    // libp2p's own list also holds loopback addresses of wildcard listeners, and those that we do not advertise.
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
      // Anybody on the LAN can answer; what is no node of ours is not looked at twice.
    }
  })
  return discovery
}

/** How much is said on a LAN where so many others have been seen. */
export function createManners(random: () => number, linked: () => boolean) {
  const seen = new Set<NodeId>()
  let askedAt = Number.NEGATIVE_INFINITY
  return {
    saw(peer: NodeId): void {
      if (seen.size < MAX_SEEN) seen.add(peer)
    },
    /** Whether a question that is due is worth asking at `now`, milliseconds on any clock. */
    mayAsk(now: number): boolean {
      if (linked() && now - askedAt < seen.size * QUERY_EACH) return false
      askedAt = now
      return true
    },
    mayAnswer: (): boolean => random() * seen.size < ANSWERS,
  }
}

export interface Announcement {
  readonly node: Node
  /** Some link leads to the fleet. */
  readonly linked: () => boolean
  readonly fleet: string
  /** Do not speak where there is a public address. */
  readonly lanOnly: boolean
  readonly addresses: () => readonly Address[]
  readonly discovered: (peer: NodeId, addresses: readonly Address[]) => void
  readonly log: Logger
}

/**
 * Announces us to our fleet on every LAN that this host is on, also on those that come later, and tells who else is there. Resolves with what ends it.
 * A host without multicast, or whose port 5353 is taken, finds nobody and is none the worse.
 */
export async function announce(init: Announcement): Promise<() => Promise<void>> {
  const { node, fleet, lanOnly, addresses, log } = init
  let manners = createManners(Math.random, init.linked)
  const discovery = createDiscovery(node, fleet, addresses, (peer, found) => {
    manners.saw(peer)
    init.discovered(peer, found)
  })
  let hush = async (): Promise<void> => {}
  // As soon as the library has made its socket: it asks its first question in the same breath.
  let voice: MulticastDNS | undefined
  Object.defineProperty(discovery, 'mdns', {
    get: () => voice,
    set(made: MulticastDNS | undefined) {
      voice = made
      if (made !== undefined) hush = speakEverywhere(made, manners, lanOnly, log)
    },
  })
  const speak = async (): Promise<void> => {
    // On another LAN there are others.
    manners = createManners(Math.random, init.linked)
    try {
      await start(discovery)
    } catch (error) {
      log.info({ reason: String(error) }, 'mDNS cannot be used on this host; nodes are found by address alone')
    }
  }
  const cease = async (): Promise<void> => {
    try {
      await hush()
      hush = async () => {}
      await stop(discovery)
    } catch (error) {
      log.debug({ reason: String(error) }, 'mDNS did not stop cleanly')
    }
  }
  await speak()
  // Begun anew after each change: a socket's membership of the group ends with the interface that it was on.
  let changes = Promise.resolve()
  const unwatch = watchInterfaces(() => {
    changes = changes.then(cease).then(speak)
  })
  return async () => {
    unwatch()
    await changes
    await cease()
  }
}
