import { createSocket, type Socket, type SocketType } from 'node:dgram'
import multicastDns, { type MulticastDNS, type QueryOutgoingPacket, type ResponseOutgoingPacket } from 'multicast-dns'
import type { Logger } from 'pino'
import { isLocalHost } from '../addresses/address.ts'
import { type InterfaceAddress, interfaceAddresses } from '../addresses/interfaces.ts'
import { unadmittedTurn } from '../admission/unadmitted.ts'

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
  const emit = socket.emit.bind(socket) as (event: string | symbol, ...values: unknown[]) => boolean
  let waiting = 0
  socket.emit = (event: string | symbol, ...values: unknown[]): boolean => {
    if (event !== 'message') return emit(event, ...values)
    if (waiting >= maxWaiting) return false
    waiting++
    void unadmittedTurn().then(() => {
      waiting--
      emit(event, ...values)
    })
    return true
  }
  return socket
}

/**
 * Sends the packets of the socket `main` on every interface, over IPv4 and IPv6, and passes incoming IPv6 packets to
 * `main`. By default multicast-dns sends only over IPv4 on the default route, and a LAN may have no such route.
 * `lanOnly` skips interfaces with a public address. Returns a stop function.
 */
export function multicastOnAllInterfaces(
  main: MulticastDNS,
  limiter: { mayAsk(now: number): boolean; mayAnswer(): boolean },
  lanOnly: boolean,
  log: Logger,
): () => Promise<void> {
  const sockets = endpoints(interfaceAddresses(), lanOnly).map(endpoint => open(endpoint, main, log))
  // Stop the main socket from joining the group on every interface. It still receives through the other sockets'
  // memberships (IP_MULTICAST_ALL in ip(7)).
  Object.assign(main, { update() {} })
  main.query = (packet: string | QueryOutgoingPacket | QueryOutgoingPacket['questions']) => {
    if (limiter.mayAsk(performance.now())) for (const socket of sockets) socket.query(packet)
  }
  main.respond = (answers: ResponseOutgoingPacket | ResponseOutgoingPacket['answers']) => {
    if (limiter.mayAnswer()) for (const socket of sockets) socket.respond(answers)
  }
  return async () => {
    await Promise.all(sockets.map(socket => new Promise<void>(done => socket.destroy(done))))
  }
}

function open({ iface, family, address }: InterfaceAddress, main: MulticastDNS, log: Logger): MulticastDNS {
  const given =
    family === 'IPv4'
      ? { type: 'udp4' as const, interface: address, bind: GROUP.IPv4 }
      : { type: 'udp6' as const, interface: `::%${iface}`, bind: `${GROUP.IPv6}%${iface}` }
  // Discard incoming IPv4 packets on this socket, because the main socket already receives them.
  const udp = family === 'IPv4' ? pacedSocket('udp4', 0) : pacedSocket('udp6')
  // Bind to the group address, so that unicast packets still reach any other mDNS responder on this host.
  const socket = multicastDns({ ...given, socket: udp, port: PORT, ip: GROUP[family] })
  const failed = (error: unknown): void =>
    log.debug({ iface, family, reason: String(error) }, 'mDNS cannot be used on an interface')
  socket.on('error', failed)
  socket.on('warning', failed)
  socket.on('query', (packet, from) => main.emit('query', packet, from))
  socket.on('response', (packet, from) => main.emit('response', packet, from))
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
