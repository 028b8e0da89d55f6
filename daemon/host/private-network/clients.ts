// What the resolver needs to know about a container of the private network.
import { isIPv4 } from 'node:net'
import type { DnsClient } from '../../../protocol/api/index.ts'
import { inSubnet, ipNumber, ipText, parseSubnet, type Subnet } from '../../../protocol/input/ipv4.ts'
import { RESOLVER_ADDRESS } from '../resolver/index.ts'
import type { AddressBook } from './address-book.ts'
import { appSubnetAt } from './addresses.ts'
import type { Topology } from './topology.ts'

const NOT_FORWARDED = ['0.0.0.0/8', '127.0.0.0/8', '224.0.0.0/3'].map(text => parseSubnet(text)!)

/**
 * The resolver runs as root on the host. It must not carry a container's queries to where the container could not send
 * them itself: to the host's loopback addresses, over IPv6, or into another stack.
 */
const mayForwardTo = (server: string, range: Subnet): boolean =>
  isIPv4(server) &&
  server !== RESOLVER_ADDRESS &&
  ![range, ...NOT_FORWARDED].some(subnet => inSubnet(subnet, ipNumber(server)))

export function describeClient(
  address: string,
  { attachments, names }: Pick<AddressBook, 'attachments' | 'names'>,
  targets: Topology['targets'],
  range: Subnet,
): DnsClient {
  const app = attachments.find(({ subnet }) => inSubnet(appSubnetAt(subnet), ipNumber(address)))
  if (app === undefined) return { names: [], servers: [] }
  const suffix = `.${app.stack}.stack`
  return {
    names: [...names]
      .filter(([name]) => name.endsWith(suffix) && targets.has(name))
      .map(([name, address]) => ({ name: name.slice(0, -suffix.length), address: ipText(address) })),
    servers: (app.nameServers ?? []).filter(server => mayForwardTo(server, range)),
  }
}
