import { createSocket, type Socket, type SocketType } from 'node:dgram'
import { EventEmitter } from 'node:events'
import multicastDns, { type MulticastDNS } from 'multicast-dns'
import type { Logger } from 'pino'
import { isLocalHost } from '../addresses/address.ts'
import { type InterfaceAddress, interfaceAddresses } from '../addresses/interfaces.ts'
import { unadmittedTurn } from '../admission/unadmitted.ts'
import { interceptPackets, type MdnsSocket } from '../libp2p/patches/index.ts'

/** The mDNS port and multicast groups (RFC 6762, section 3). */
const PORT = 5353
const GROUP = { IPv4: '224.0.0.251', IPv6: 'ff02::fb' } as const
/**
 * The maximum number of packets awaiting decoding on one socket. Further packets are dropped, and the next mDNS query
 * makes up for them.
 */
const MAX_WAITING_PACKETS = 64

/**
 * Creates a UDP socket whose incoming packets count against the CPU budget for unauthenticated peers, since anyone can
 * send to it.
 */
export function pacedSocket(type: SocketType, maxWaiting = MAX_WAITING_PACKETS): Socket {
  const socket = createSocket({ type, reuseAddr: true })
  let waiting = 0
  const deliver = interceptPackets(socket, (packet, from) => {
    if (waiting >= maxWaiting) return
    waiting++
    void unadmittedTurn().then(() => {
      waiting--
      deliver(packet, from)
    })
  })
  return socket
}

/**
 * Sends and receives on every interface, over IPv4 and IPv6. By default multicast-dns sends only over IPv4 on the
 * default route, and a LAN may have no such route. `lanOnly` skips interfaces with a public address.
 */
export function multicastOnAllInterfaces(
  limiter: { mayAsk(now: number): boolean; mayAnswer(): boolean },
  lanOnly: boolean,
  log: Logger,
): MdnsSocket {
  // This socket joins no group. It receives IPv4 packets through the others' memberships (IP_MULTICAST_ALL in ip(7)).
  const receiver = multicastDns({ socket: pacedSocket('udp4'), multicast: false })
  receiver.on('error', error => log.debug({ reason: String(error) }, 'cannot receive mDNS packets over IPv4'))
  const senders = endpoints(interfaceAddresses(), lanOnly).map(endpoint => open(endpoint, log))
  const sockets = [receiver, ...senders]
  const events = new EventEmitter()
  for (const socket of sockets) {
    socket.on('query', packet => events.emit('query', packet))
    socket.on('response', packet => events.emit('response', packet))
  }
  return Object.assign<EventEmitter, Omit<MdnsSocket, keyof EventEmitter>>(events, {
    query(packet) {
      if (limiter.mayAsk(performance.now())) for (const socket of senders) socket.query(packet)
    },
    respond(answers) {
      if (limiter.mayAnswer()) for (const socket of senders) socket.respond(answers)
    },
    destroy: done =>
      void Promise.allSettled(sockets.map(socket => new Promise<void>(end => socket.destroy(end)))).then(done),
  })
}

function open({ iface, family, address }: InterfaceAddress, log: Logger): MulticastDNS {
  const given =
    family === 'IPv4'
      ? { type: 'udp4' as const, interface: address, bind: GROUP.IPv4 }
      : { type: 'udp6' as const, interface: `::%${iface}`, bind: `${GROUP.IPv6}%${iface}` }
  // Discard incoming IPv4 packets on this socket, because one socket receives them for all interfaces.
  const udp = family === 'IPv4' ? pacedSocket('udp4', 0) : pacedSocket('udp6')
  // Bind to the group address, so that unicast packets still reach any other mDNS responder on this host.
  const socket = multicastDns({ ...given, socket: udp, port: PORT, ip: GROUP[family] })
  const failed = (error: unknown): void =>
    log.debug({ iface, family, reason: String(error) }, 'mDNS cannot be used on an interface')
  socket.on('error', failed)
  socket.on('warning', failed)
  return socket
}

/**
 * Picks the addresses on which to join the multicast groups. Each group is joined only once per interface, so this
 * picks one IPv4 address and one link-local IPv6 address for each. Uses loopback if there is no other interface.
 */
export function endpoints(all: readonly InterfaceAddress[], lanOnly: boolean): readonly InterfaceAddress[] {
  const publicly = new Set(all.filter(({ address }) => !isLocalHost(address)).map(({ iface }) => iface))
  const chosen = new Map<string, InterfaceAddress>()
  for (const endpoint of all) {
    const { iface, family, scope } = endpoint
    if ((family === 'IPv6' && scope === undefined) || (lanOnly && publicly.has(iface))) continue
    const place = `${iface} ${family}`
    if (!chosen.has(place)) chosen.set(place, endpoint)
  }
  const usable = [...chosen.values()]
  const outward = usable.filter(({ internal }) => !internal)
  return outward.length > 0 ? outward : usable
}
