import { BlockList } from 'node:net'
import { type NetworkInterfaceInfo, networkInterfaces } from 'node:os'

const CONTAINER_BRIDGE = /^(docker\d+|docker_gwbridge|br-[0-9a-f]{12}|(cni-)?podman\d+)$/
/**
 * The minimum interval between rereads of the network interfaces. A query from an unknown client triggers a reread,
 * because the client may be the first container on a newly created bridge.
 */
const REREAD_MS = 50

type Interfaces = NodeJS.Dict<Pick<NetworkInterfaceInfo, 'address' | 'family' | 'cidr'>[]>

/**
 * Returns a function that tests whether a client's IPv4 address belongs to this host or its containers. Another machine
 * on the LAN could pass the test by forging its source address, but would never receive the response, which stays on
 * this host.
 */
export function ownClients(read: () => Interfaces = networkInterfaces): (address: string) => boolean {
  let known = { at: performance.now(), list: listOf(read()) }
  return address => {
    if (known.list.check(address)) return true
    if (performance.now() - known.at >= REREAD_MS) known = { at: performance.now(), list: listOf(read()) }
    return known.list.check(address)
  }
}

function listOf(interfaces: Interfaces): BlockList {
  const list = new BlockList()
  list.addSubnet('127.0.0.0', 8)
  for (const [name, addresses = []] of Object.entries(interfaces))
    for (const { address, cidr } of addresses.filter(({ family }) => family === 'IPv4'))
      list.addSubnet(address, CONTAINER_BRIDGE.test(name) && cidr !== null ? Number(cidr.split('/')[1]) : 32)
  return list
}
