import { createSocket } from 'node:dgram'
import { BlockList, isIPv6 } from 'node:net'
import { type NetworkInterfaceInfo, networkInterfaces } from 'node:os'
import { everySeconds } from '../../base/every.ts'
import { isLoopback, isWildcard } from './address.ts'

/** The interval for polling the network interfaces. Polling is needed because Node.js does not report changes. */
const POLL_SECONDS = 3
/**
 * The number of polls between reads of the routing table. Reading it on every poll would account for a tenth of an idle
 * daemon's work.
 */
const POLLS_PER_SLOW_CHECK = 3
const DISCARD_PORT = 9

/** One address of an interface that is up. */
export interface InterfaceAddress {
  readonly iface: string
  readonly address: string
  readonly family: 'IPv4' | 'IPv6'
  readonly internal: boolean
  readonly cidr: string | null
  /** The interface index of an IPv6 link-local address. */
  readonly scope: number | undefined
  /** Changes when an interface is replaced, even if its address stays the same. */
  readonly key: string
}

export function interfaceAddresses(
  all: NodeJS.Dict<NetworkInterfaceInfo[]> = networkInterfaces(),
): readonly InterfaceAddress[] {
  return Object.entries(all).flatMap(([iface, list = []]) => {
    // The interface index and MAC address reveal a replaced network card. Only the link-local address exposes the
    // index.
    const index = list.find(info => info.family === 'IPv6' && info.scopeid !== 0)
    return list.map(info => ({
      iface,
      address: info.address.toLowerCase(),
      family: info.family,
      internal: info.internal,
      cidr: info.cidr,
      scope: info.family === 'IPv6' && info.scopeid !== 0 ? info.scopeid : undefined,
      key: `${iface} ${info.mac} ${index?.family === 'IPv6' ? index.scopeid : ''} ${info.address}`,
    }))
  })
}

/**
 * Calls `changed` within about three seconds when an address changes, and within nine seconds when the result of
 * `slowCheck` changes. Returns a function that stops watching.
 */
export function watchInterfaces(
  changed: (now: readonly InterfaceAddress[]) => void,
  slowCheck: () => string = () => '',
): () => void {
  const text = (list: readonly InterfaceAddress[]) =>
    list
      .map(({ key }) => key)
      .sort()
      .join('\n')
  let known = { addresses: text(interfaceAddresses()), slow: slowCheck() }
  let polls = 0
  return everySeconds(POLL_SECONDS, () => {
    const now = interfaceAddresses()
    const addresses = text(now)
    if (addresses === known.addresses && ++polls % POLLS_PER_SLOW_CHECK !== 0) return
    const slow = slowCheck()
    if (addresses === known.addresses && slow === known.slow) return
    known = { addresses, slow }
    changed(now)
  })
}

/** Whether an IP address is on a directly attached network, so that packets to it pass no router. */
export function isOnLink(
  address: string,
  all: NodeJS.Dict<Pick<NetworkInterfaceInfo, 'address' | 'family' | 'cidr'>[]> = networkInterfaces(),
): boolean {
  const networks = new BlockList()
  for (const { address: own, family, cidr } of Object.values(all).flatMap(list => list ?? []))
    if (cidr !== null) networks.addSubnet(own, Number(cidr.split('/')[1]), family === 'IPv6' ? 'ipv6' : 'ipv4')
  return networks.check(address, isIPv6(address) ? 'ipv6' : 'ipv4')
}

/**
 * Whether packets to an IP address stay on this host. The address list `own` omits interfaces without carrier, such as
 * an unused docker0, so this also connects a UDP socket (which sends nothing) to see which source address the kernel
 * picks. Trying to bind the address would not work as a test, because with `ip_nonlocal_bind` any bind succeeds.
 */
export async function leadsToThisHost(
  address: string,
  own: readonly InterfaceAddress[] = interfaceAddresses(),
): Promise<boolean> {
  if (isLoopback(address) || isWildcard(address) || own.some(each => each.address === address)) return true
  return new Promise(resolve => {
    const socket = createSocket(isIPv6(address) ? 'udp6' : 'udp4')
    const settle = (error?: Error): void => {
      resolve(error === undefined && socket.address().address === address)
      socket.close()
    }
    socket.once('error', settle)
    socket.connect(DISCARD_PORT, address, settle)
  })
}

/**
 * Tests whether this host still has an IP address, by binding to it. The interface list is not used because it omits
 * interfaces without carrier, although their addresses and connections can survive a short outage.
 */
export function isOurs(address: string): Promise<boolean> {
  return new Promise(resolve => {
    const socket = createSocket(address.includes(':') ? 'udp6' : 'udp4')
    const settle = (ours: boolean): void => {
      socket.close()
      resolve(ours)
    }
    socket.once('error', error => settle((error as NodeJS.ErrnoException).code !== 'EADDRNOTAVAIL'))
    socket.bind({ address, port: 0, exclusive: true }, () => settle(true))
  })
}
