// Finds out which owner has which port now.
import { readFile } from 'node:fs/promises'
import { AppGroup, holderOf, socketsOf, tcpListeners, udpListeners } from '../drivers/index.ts'
import type { Observation } from './claims.ts'
import { overlaps, type PortRange, rangeOf, withoutEphemeral } from './ranges.ts'

/** Multicast DNS and SSDP, whose programs share one port. */
const SHARED_UDP_PORTS = [5353, 1900]

export interface PortOwner extends Omit<Observation, 'listening' | 'uids' | 'isSettled'> {
  readonly isHealthy: boolean
  pids(): Promise<readonly number[]>
  /** True if fleetd does not start the owner's programs. It then owns whatever else listens on a declared port. */
  readonly isExternal: boolean
}

interface Socket {
  readonly range: PortRange
  readonly inode: string
  readonly uid: number
}

export class Listening {
  private udpSeen = new Set<string>()
  /** The processes are searched again only if the sockets or the owners have changed. */
  private last: { readonly key: string; readonly held: Map<string, Socket[]> } | undefined

  async observe(owners: readonly PortOwner[]): Promise<(PortOwner & Pick<Observation, 'listening' | 'uids'>)[]> {
    const ephemeral = await ephemeralPorts()
    const declared = owners.flatMap(owner => owner.declared)
    const sockets = (await this.sockets(declared)).filter(
      ({ range }) => range.first < ephemeral.first || range.first > ephemeral.last || overlaps(range, declared),
    )
    const key = JSON.stringify([sockets.map(({ inode }) => inode), owners])
    if (this.last?.key !== key) this.last = { key, held: await attribute(sockets, owners) }
    const { held } = this.last
    return owners.map(owner => ({
      ...owner,
      listening: held.get(owner.name)!.map(({ range }) => range),
      uids: held.get(owner.name)!.map(({ uid }) => uid),
      published: owner.published.flatMap(range => withoutEphemeral(range, ephemeral)),
    }))
  }

  /** A UDP client's socket looks like a server's, so one on an undeclared port counts only from its second sighting. */
  private async sockets(declared: readonly PortRange[]): Promise<Socket[]> {
    const tcp = (await tcpListeners()).map(each => ({ ...each, range: rangeOf({ port: each.port, protocol: 'tcp' }) }))
    const udp = (await udpListeners())
      .filter(({ port }) => !SHARED_UDP_PORTS.includes(port))
      .map(each => ({ ...each, range: rangeOf({ port: each.port, protocol: 'udp' }) }))
    const lasting = udp.filter(({ range, inode }) => this.udpSeen.has(inode) || overlaps(range, declared))
    this.udpSeen = new Set(udp.map(({ inode }) => inode))
    return [...tcp, ...lasting]
  }
}

async function ephemeralPorts(): Promise<Omit<PortRange, 'protocol'>> {
  const text = await readFile('/proc/sys/net/ipv4/ip_local_port_range', 'utf8').catch(() => '')
  const [first = 32_768, last = 60_999] = text.match(/\d+/g)?.map(Number) ?? []
  return { first, last }
}

async function attribute(sockets: readonly Socket[], owners: readonly PortOwner[]): Promise<Map<string, Socket[]>> {
  const held = new Map<string, Set<string>>()
  for (const { name, pids } of owners) held.set(name, new Set((await pids()).flatMap(socketsOf)))
  const ports = new Map<string, Map<string, Socket>>(owners.map(({ name }) => [name, new Map()]))
  for (const socket of sockets) {
    const { range, inode } = socket
    const owner = owners.find(({ name }) => held.get(name)!.has(inode)) ?? (await externalOwner(socket, owners))
    if (owner !== undefined) ports.get(owner.name)!.set(`${range.protocol} ${range.first}`, socket)
  }
  return new Map([...ports].map(([name, byPort]) => [name, [...byPort.values()]]))
}

/** Never credits an app's container or command to another owner, which would lock the app out of its own port. */
async function externalOwner({ range, inode }: Socket, owners: readonly PortOwner[]): Promise<PortOwner | undefined> {
  if (owners.some(({ published }) => overlaps(range, published))) return undefined
  const owner = owners.find(({ isExternal, declared }) => isExternal && overlaps(range, declared))
  const holder = owner && (await holderOf(inode))
  return holder === undefined || (await AppGroup.appOf(holder.pid)) !== undefined ? undefined : owner
}
