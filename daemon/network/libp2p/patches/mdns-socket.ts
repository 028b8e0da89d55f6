// @libp2p/mdns opens its own socket, which sends only over IPv4 on the default route, and decodes every packet at once.
// It has no option to pass another.
import type { EventEmitter } from 'node:events'
import type { PeerDiscovery } from '@libp2p/interface'
import type { QueryOutgoingPacket, ResponseOutgoingPacket } from 'multicast-dns'

/** What the library uses of a multicast-dns socket. It listens for the events `query` and `response`. */
export interface MdnsSocket extends EventEmitter {
  query(packet: QueryOutgoingPacket): void
  respond(answers: ResponseOutgoingPacket['answers']): void
  destroy(done?: () => void): void
}

/** Makes `discovery` use a socket from `open` each time that it starts. */
export function replaceMdnsSocket(discovery: PeerDiscovery, open: () => MdnsSocket): void {
  let socket: MdnsSocket | undefined
  // A setter is needed, because the library sends its first query right after it assigns its socket.
  Object.defineProperty(discovery, 'mdns', {
    get: () => socket,
    set(own: MdnsSocket | undefined) {
      own?.destroy()
      socket = own && open()
    },
  })
}
