// Chooses and orders the addresses that this host gives to its peers.
import { networkInterfaces } from 'node:os'
import { type Address, FleetError, LIMITS } from '../../../protocol/index.ts'
import { addressOf, type Endpoint, endpointOf, isLocalHost, isWildcard, parseAddress } from './address.ts'
import { type InterfaceAddress, interfaceAddresses, isOnLink } from './interfaces.ts'
import { type DefaultRoute, defaultRoutes, readKernelFile, rowsOf } from './routes.ts'

/** Matches container and VM interfaces, whose addresses are the same on many hosts or unreachable from outside. */
const CONTAINER_INTERFACE =
  /^(docker|br-[0-9a-f]{12}$|podman|cni|virbr|lx[cd]br|incusbr|mpqemubr|vboxnet|vmnet|veth|cali|cilium_|flannel|kube-|nodelocaldns|fleetd-|tunl0|vxlan\.calico|weave)/
const VPN_INTERFACE = /^(tun|tap|utun|wg|tailscale|zt|nebula|ppp|ipsec)/
/** IFA_F_TEMPORARY, IFA_F_DADFAILED and IFA_F_DEPRECATED, from linux/if_addr.h. */
const SHORT_LIVED_FLAGS = 0x01 | 0x08 | 0x20

/** The kinds of interface, most preferred first. */
const KINDS = ['default-route', 'plain', 'vpn', 'bridge', 'link-local', 'container', 'loopback'] as const
type Kind = (typeof KINDS)[number]

type HostAddress = Pick<InterfaceAddress, 'iface' | 'address' | 'family' | 'internal' | 'cidr'>

/** This host's addresses and routes, as reported by the kernel. */
export interface HostNetwork {
  readonly addresses: readonly HostAddress[]
  readonly routes: readonly DefaultRoute[]
  /** The IPv6 addresses that are temporary (privacy addresses) or about to expire. */
  readonly shortLived: ReadonlySet<string>
  deviceType(iface: string): 'bridge' | 'vpn' | undefined
}

export interface AdvertiseSettings {
  readonly advertise: readonly string[]
  /** The interfaces whose addresses are advertised, in order. Empty or missing means an automatic choice. */
  readonly interfaces?: readonly string[]
  readonly lanOnly: boolean
}

export interface Advertised {
  readonly addresses: readonly Address[]
  /** Who can reach the host's best interface: 0 for only this host, 1 for its containers, and 2 for other hosts. */
  readonly reach: number
}

/** The addresses to advertise, best first: `advertise` if given, otherwise the bound ones with wildcards expanded. */
export function advertisedAddresses(
  bound: readonly Endpoint[],
  settings: AdvertiseSettings,
  host: HostNetwork = readHostNetwork(),
): Advertised {
  const ranked = rankAddresses(host, settings)
  const endpoints =
    settings.advertise.length > 0 ? settings.advertise.map(parseAddress).map(endpointOf) : expand(bound, ranked)
  const allowed = endpoints.filter(({ host }) => !settings.lanOnly || isLocalHost(host))
  const best = ranked[0]?.kind ?? 'loopback'
  return {
    addresses: [...new Set(allowed.map(addressOf))].slice(0, LIMITS.addresses),
    reach: best === 'loopback' ? 0 : best === 'container' ? 1 : 2,
  }
}

/** Expands a wildcard listen address into this host's addresses of the same IP family, best first. */
export const expandWildcard = (
  endpoint: Endpoint,
  interfaces: readonly string[] = [],
  host: HostNetwork = readHostNetwork(),
): readonly Endpoint[] => expand([endpoint], rankAddresses(host, { interfaces, lanOnly: false }))

/**
 * Lists the addresses at which other hosts can reach this host: the configured addresses, plus the addresses of
 * external interfaces whose link is up.
 */
export function usableAddresses(
  settings: Readonly<Record<'advertise' | 'listen' | 'interface', readonly string[]>>,
  addresses: readonly HostAddress[] = interfaceAddresses(),
  routes: () => readonly DefaultRoute[] = defaultRoutes,
): string[] {
  const named = [...settings.advertise, ...settings.listen].map(address => endpointOf(parseAddress(address)).host)
  const leadsOut = ({ iface, internal }: HostAddress): boolean =>
    !internal && (!CONTAINER_INTERFACE.test(deviceOf(iface)) || routes().some(route => route.iface === deviceOf(iface)))
  const own = addresses.filter(
    each => !needsZone(each) && (positionIn(settings.interface, each) >= 0 || leadsOut(each)),
  )
  return [...named.filter(host => !isWildcard(host)), ...own.map(({ address }) => address)]
}

/** Whether this is an IPv6 link-local address, which needs a zone id that is meaningless on other hosts. */
const needsZone = ({ address }: HostAddress): boolean => /^fe[89ab]/i.test(address)

function expand(bound: readonly Endpoint[], ranked: readonly HostAddress[]): readonly Endpoint[] {
  const expanded = ranked.flatMap(({ address, family }) =>
    bound
      .filter(({ host }) => host === (family === 'IPv6' ? '::' : '0.0.0.0'))
      .map(({ port }) => ({ host: address, port })),
  )
  return [...bound.filter(({ host }) => !isWildcard(host)), ...expanded]
}

type Candidate = HostAddress & { readonly kind: Kind }

/**
 * Sorts the host's addresses, best first. The best address of each interface and family precedes all secondary
 * addresses, so that truncating the list drops secondary addresses first.
 */
function rankAddresses(host: HostNetwork, settings: Omit<AdvertiseSettings, 'advertise'>): readonly Candidate[] {
  const { interfaces = [] } = settings
  const routeOf = ({ iface, family }: HostAddress): DefaultRoute | undefined =>
    sortedBy(
      host.routes.filter(route => route.iface === deviceOf(iface) && route.family === family),
      ({ metric }) => [metric],
    )[0]
  const facesGateway = (own: HostAddress): boolean => {
    const gateway = routeOf(own)?.gateway
    return gateway !== undefined && isOnLink(gateway, { own: [own] })
  }
  const best = sortedBy(candidatesOf(host, settings), own => [
    interfaces.length > 0 ? positionIn(interfaces, own) : 0,
    KINDS.indexOf(own.kind),
    Number(own.family === 'IPv6'),
    routeOf(own)?.metric ?? Number.MAX_SAFE_INTEGER,
    Number(!facesGateway(own)),
    Number(host.shortLived.has(own.address)),
  ])
  const isSpare = (own: Candidate): boolean =>
    best.find(({ iface, family }) => deviceOf(iface) === deviceOf(own.iface) && family === own.family) !== own
  return sortedBy(best, own => [Number(isSpare(own))])
}

/** Lists the addresses that may be advertised. Container interfaces are a fallback, and loopback is the last resort. */
function candidatesOf(host: HostNetwork, settings: Omit<AdvertiseSettings, 'advertise'>): readonly Candidate[] {
  const { interfaces = [], lanOnly } = settings
  const usable = host.addresses.filter(own => !needsZone(own)).map(own => ({ ...own, kind: kindOf(own, host) }))
  if (interfaces.length > 0) return usable.filter(own => positionIn(interfaces, own) >= 0)
  // The DNS resolver's address is the same on every host, so it is not even a fallback.
  const all = usable.filter(({ iface }) => iface !== 'fleetd-dns')
  const outward = all.filter(({ kind }) => kind !== 'loopback')
  if (outward.length === 0) return all
  const allowed = outward.filter(({ address }) => !lanOnly || isLocalHost(address))
  const real = allowed.filter(({ kind }) => kind !== 'container')
  return real.length > 0 ? real : allowed
}

function kindOf({ iface, address, internal }: HostAddress, host: HostNetwork): Kind {
  const device = deviceOf(iface)
  if (internal) return 'loopback'
  const hasDefaultRoute = host.routes.some(route => route.iface === device)
  if (!hasDefaultRoute && CONTAINER_INTERFACE.test(device)) return 'container'
  if (address.startsWith('169.254.')) return 'link-local'
  if (hasDefaultRoute) return 'default-route'
  return VPN_INTERFACE.test(device) ? 'vpn' : (host.deviceType(device) ?? 'plain')
}

/** Strips an address label from an interface name, since Node.js reports names such as `eth0:1`. */
const deviceOf = (iface: string): string => iface.replace(/:.*$/, '')

const positionIn = (interfaces: readonly string[], { iface }: HostAddress): number =>
  interfaces.findIndex(name => name === iface || name === deviceOf(iface))

/** Sorts stably by a list of numeric keys, most significant first. */
function sortedBy<T>(items: readonly T[], keyOf: (item: T) => readonly number[]): T[] {
  return items
    .map(item => ({ item, key: keyOf(item) }))
    .sort((a, b) => a.key.map((part, index) => part - b.key[index]!).find(difference => difference !== 0) ?? 0)
    .map(({ item }) => item)
}

function readHostNetwork(): HostNetwork {
  const shortLived = rowsOf(readKernelFile('/proc/net/if_inet6'))
    .filter(([, , , , flags = '']) => (Number.parseInt(flags, 16) & SHORT_LIVED_FLAGS) !== 0)
    .map(([hex = '']) => new URL(`http://[${hex.replace(/(.{4})(?!$)/g, '$1:')}]`).hostname.slice(1, -1))
  return {
    addresses: interfaceAddresses(),
    routes: defaultRoutes(),
    shortLived: new Set(shortLived),
    deviceType(iface) {
      const type = /^DEVTYPE=(.*)$/m.exec(readKernelFile(`/sys/class/net/${iface}/uevent`))?.[1]
      if (type === 'bridge') return 'bridge'
      return type === 'wireguard' || readKernelFile(`/sys/class/net/${iface}/tun_flags`) !== '' ? 'vpn' : undefined
    },
  }
}

/**
 * Throws if the host lacks one of these interfaces. A VPN interface may appear later during boot, so the error code is
 * `unavailable`, which lets the service manager restart fleetd.
 */
export function assertInterfacesExist(interfaces: readonly string[]): void {
  if (interfaces.length === 0) return
  // Read /proc/net/dev too, because Node.js omits interfaces that are down or have no address.
  const devices = [...readKernelFile('/proc/net/dev').matchAll(/^\s*([^\s:]+):/gm)].map(([, name]) => name!)
  const known = new Set([...devices, ...Object.keys(networkInterfaces())])
  const unknown = interfaces.find(name => !known.has(name))
  if (unknown === undefined) return
  const choices = [...known].filter(name => !/^(veth|cali)/.test(name)).sort()
  throw new FleetError(
    'unavailable',
    `cannot advertise the addresses of ${JSON.stringify(unknown)}: this host has no such interface; set --interface to one of ${choices.join(', ')}`,
  )
}
