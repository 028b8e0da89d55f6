// Finds out which owner listens on which port.
import { readFile } from 'node:fs/promises'
import { AppGroup, holderOf, socketsOf, tcpListeners, udpListeners } from '../drivers/index.ts'
import { firstShared, type PortRange, rangeOf } from './ranges.ts'

/** Multicast DNS and SSDP, whose programs share one port. */
const SHARED_UDP_PORTS = [5353, 1900]

export interface Listening {
  readonly name: string
  readonly declared: readonly PortRange[]
  pids(): Promise<readonly number[]>
  /** True if fleetd does not start the owner's programs. It then owns whatever else listens on a declared port. */
  readonly isExternal: boolean
}

interface Socket {
  readonly range: PortRange
  readonly inode: string
}

/** Lists the sockets on fixed ports. A port that the kernel hands out at random counts only if an owner declares it. */
async function fixedSockets(declared: readonly PortRange[]): Promise<Socket[]> {
  const ephemeral = await readFile('/proc/sys/net/ipv4/ip_local_port_range', 'utf8').catch(() => '32768 60999')
  const [low = 0, high = 0] = ephemeral.trim().split(/\s+/).map(Number)
  const udp = (await udpListeners()).filter(({ port }) => !SHARED_UDP_PORTS.includes(port))
  return Object.entries({ tcp: await tcpListeners(), udp })
    .flatMap(([protocol, all]) => all.map(({ port, inode }) => ({ range: rangeOf({ port, protocol }), inode })))
    .filter(({ range }) => range.first < low || range.first > high || firstShared(range, declared) !== undefined)
}

async function attribute(sockets: readonly Socket[], owners: readonly Listening[]): Promise<Map<string, PortRange[]>> {
  const held = new Map<string, Set<string>>()
  for (const { name, pids } of owners) held.set(name, new Set((await pids()).flatMap(socketsOf)))
  const ports = new Map<string, Map<string, PortRange>>(owners.map(({ name }) => [name, new Map()]))
  for (const { range, inode } of sockets) {
    const owner =
      owners.find(({ name }) => held.get(name)!.has(inode)) ?? (await externalOwner({ range, inode }, owners))
    if (owner !== undefined) ports.get(owner.name)!.set(`${range.protocol} ${range.first}`, range)
  }
  return new Map([...ports].map(([name, ranges]) => [name, [...ranges.values()]]))
}

async function externalOwner({ range, inode }: Socket, owners: readonly Listening[]): Promise<Listening | undefined> {
  const owner = owners.find(({ isExternal, declared }) => isExternal && firstShared(range, declared) !== undefined)
  const holder = owner && (await holderOf(inode))
  // A restricted app's own command must not claim a port for another owner, which would lock the app out of it.
  return holder === undefined || (await AppGroup.appOf(holder.pid)) !== undefined ? undefined : owner
}

/** Returns a function that lists each owner's ports. It searches the processes again only if the sockets have changed. */
export function createListeningLookup(): (owners: readonly Listening[]) => Promise<Map<string, PortRange[]>> {
  let last: { readonly key: string; readonly ports: Map<string, PortRange[]> } | undefined
  return async owners => {
    const sockets = await fixedSockets(owners.flatMap(({ declared }) => declared))
    const key = JSON.stringify([sockets.map(({ inode }) => inode), owners])
    if (last?.key !== key) last = { key, ports: await attribute(sockets, owners) }
    return last.ports
  }
}
