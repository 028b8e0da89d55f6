// Resolves a peer's addresses, and classifies them by whether they lead to the peer when dialled from this host.
import { isIPv4 } from 'node:net'
import { type Address, LIMITS } from '../../../protocol/index.ts'
import { addressOf, type Endpoint, endpointOf, isLocalHost, isWildcard, primaryEndpoint } from './address.ts'
import { interfaceAddresses, isOnLink, leadsToThisHost } from './interfaces.ts'
import { resolveEndpoint } from './names.ts'

/** The default addresses of the bridges of Docker, Podman, libvirt and LXC. */
const USUAL_BRIDGE = /^(172\.(1[7-9]|2\d|3[01])\.0\.1|10\.88\.0\.1|10\.89\.\d+\.1|192\.168\.122\.1|10\.0\.3\.1)$/
/** How long `bridgesLast` reuses the list of this host's addresses. */
const OWN_ADDRESSES_MS = 3_000

/** A peer's endpoints, grouped by how likely they are to reach the peer. This daemon's own listeners are excluded. */
export interface PeerEndpoints {
  /** Endpoints that belong to the peer, as far as this host can tell. */
  readonly certain: readonly Endpoint[]
  /** Endpoints that are probably container bridges on the peer's host. A failure there says nothing about the peer. */
  readonly bridges: readonly Endpoint[]
  /**
   * Endpoints that point to this host, although the peer's other addresses suggest that the peer is remote. Only a
   * handshake can tell whether the listener really is the peer.
   */
  readonly local: readonly Endpoint[]
  /** Whether an address was skipped because it is this daemon's own listen address. */
  readonly includedSelf: boolean
  /** Why addresses were left out. */
  readonly skipped: readonly string[]
}

export type FindEndpoints = (addresses: readonly Address[]) => Promise<PeerEndpoints>

/** All endpoints in the order in which to dial them. */
export const inDialOrder = ({ certain, local, bridges }: PeerEndpoints): readonly Endpoint[] => [
  ...certain,
  ...local,
  ...bridges,
]

/**
 * Resolves and sorts a peer's addresses. `bound` lists this daemon's listeners. DNS names are resolved here so that
 * `lanOnly` also filters the resulting addresses. Never rejects.
 */
export async function findEndpoints(
  addresses: readonly Address[],
  bound: readonly Endpoint[],
  lanOnly: boolean,
): Promise<PeerEndpoints> {
  const skipped: string[] = []
  const own = interfaceAddresses()
  const resolved = await resolveAll(addresses.slice(0, LIMITS.addresses), lanOnly, skipped)
  const isHere = await Promise.all(resolved.map(({ host }) => leadsToThisHost(host, own)))
  const elsewhere = resolved.filter((_, index) => !isHere[index])
  const here = resolved.filter((_, index) => isHere[index])
  const local = here.filter(endpoint => !bound.some(listener => accepts(listener, endpoint)))
  const includedSelf = local.length < here.length
  if (includedSelf) skipped.push("skipped this daemon's own address")
  // If all of a peer's addresses lead to this host, the peer is another daemon running here.
  if (elsewhere.length === 0) return { certain: local, bridges: [], local: [], includedSelf, skipped }
  const usual = elsewhere.filter(({ host }) => USUAL_BRIDGE.test(host) && !isOnLink(host))
  const bridges = usual.length < elsewhere.length ? usual : []
  return { certain: elsewhere.filter(endpoint => !bridges.includes(endpoint)), bridges, local, includedSelf, skipped }
}

async function resolveAll(addresses: readonly Address[], lanOnly: boolean, skipped: string[]): Promise<Endpoint[]> {
  const resolved = await Promise.all(
    addresses.map(async address => {
      try {
        return await resolveEndpoint(endpointOf(address), lanOnly)
      } catch (error) {
        if (!address.includes('/p2p-circuit')) skipped.push((error as Error).message)
        return []
      }
    }),
  )
  const unique = [...new Map(resolved.flat().map(endpoint => [addressOf(endpoint), endpoint])).values()]
  const allowed = unique.filter(({ host }) => !lanOnly || isLocalHost(host))
  if (allowed.length < unique.length) skipped.push('--lan-only allows only private and link-local addresses')
  return allowed
}

/** Whether `listener` would receive connections made to the given endpoint on this host. */
const accepts = (listener: Endpoint, { host, port }: Endpoint): boolean =>
  listener.port === port &&
  (listener.host === host || (isWildcard(listener.host) && isIPv4(listener.host) === isIPv4(host)))

let ownAddresses: { readonly at: number; readonly hosts: ReadonlySet<string> } | undefined

function cachedOwnAddresses(): ReadonlySet<string> {
  if (ownAddresses === undefined || performance.now() - ownAddresses.at > OWN_ADDRESSES_MS)
    ownAddresses = { at: performance.now(), hosts: new Set(interfaceAddresses().map(({ address }) => address)) }
  return ownAddresses.hosts
}

/**
 * Moves a peer's probable container bridge addresses to the end. These are well-known default bridge addresses, and
 * addresses that this host also has.
 */
export function bridgesLast(
  addresses: readonly Address[],
  own: ReadonlySet<string> = cachedOwnAddresses(),
): readonly Address[] {
  const penaltyOf = (address: Address): number => {
    const host = primaryEndpoint([address])?.host
    // Sort relayed addresses after all direct addresses.
    return host === undefined ? 3 : Number(own.has(host)) + Number(USUAL_BRIDGE.test(host))
  }
  return [...addresses].sort((a, b) => penaltyOf(a) - penaltyOf(b))
}
