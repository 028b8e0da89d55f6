import { BlockList, isIP, isIPv4, isIPv6 } from 'node:net'
import { type Address, type Endpoint, FleetError, parseEndpoint, parseMultiaddr } from '../../../protocol/index.ts'

export type { Endpoint }

/**
 * Parses `192.0.2.1:7946`, `[::1]:7946`, `seed.example:7946` or a multiaddr such as `/ip4/192.0.2.1/tcp/7946` (a
 * trailing `/p2p/ID` is dropped). Throws `bad-input`.
 */
export function parseAddress(text: string): Address {
  const endpoint = parseEndpoint(text)
  if (endpoint === undefined) {
    throw new FleetError(
      'bad-input',
      `invalid network address ${JSON.stringify(text.slice(0, 120))}; expected HOST:PORT, [IPV6]:PORT or /ip4/HOST/tcp/PORT`,
    )
  }
  return addressOf(endpoint)
}

/** The host and port of an address that `parseAddress` made. Throws `bad-input` on anything else. */
export function endpointOf(address: Address): Endpoint {
  const endpoint = parseMultiaddr(address)
  if (endpoint === undefined)
    throw new FleetError('bad-input', `invalid network address ${JSON.stringify(String(address).slice(0, 120))}`)
  return endpoint
}

/**
 * A member's primary endpoint among the addresses it advertises, preferring an IP address to a name. Relayed addresses
 * and unknown address kinds are skipped.
 */
export function primaryEndpoint(addresses: readonly Address[]): Endpoint | undefined {
  const own = addresses.flatMap(address => parseMultiaddr(address) ?? [])
  return own.find(({ host }) => isIPv4(host) || isIPv6(host)) ?? own[0]
}

export function addressOf({ host, port }: Endpoint): Address {
  const family = isIPv4(host) ? 'ip4' : isIPv6(host) ? 'ip6' : 'dns'
  return `/${family}/${host}/tcp/${port}` as Address
}

const LOCAL = new BlockList()
LOCAL.addSubnet('10.0.0.0', 8, 'ipv4') // RFC 1918
LOCAL.addSubnet('172.16.0.0', 12, 'ipv4')
LOCAL.addSubnet('192.168.0.0', 16, 'ipv4')
LOCAL.addSubnet('127.0.0.0', 8, 'ipv4') // RFC 1122 loopback
LOCAL.addSubnet('169.254.0.0', 16, 'ipv4') // RFC 3927 link-local
LOCAL.addAddress('::1', 'ipv6')
LOCAL.addSubnet('fc00::', 7, 'ipv6') // RFC 4193 unique local
LOCAL.addSubnet('fe80::', 10, 'ipv6') // RFC 4291 link-local

/** True for private, loopback and link-local IP addresses; false for anything else, a DNS name included. */
export function isLocalHost(host: string): boolean {
  return isIP(host) !== 0 && LOCAL.check(host, isIPv4(host) ? 'ipv4' : 'ipv6')
}

/** Whether `host` is an IPv4 or IPv6 loopback address. */
export const isLoopback = (host: string): boolean => host === '::1' || (isIPv4(host) && host.startsWith('127.'))

/** True for the listen addresses that stand for every address of their family. */
export const isWildcard = (host: string): boolean => host === '0.0.0.0' || host === '::'
