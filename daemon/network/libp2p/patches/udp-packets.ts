// multicast-dns decodes each packet in its socket's `message` listener, so a flood would hold up the event loop. A UDP
// socket cannot be paused.
import type { RemoteInfo, Socket } from 'node:dgram'

type OnPacket = (packet: Buffer, from: RemoteInfo) => void

/** Passes a socket's packets to `take` instead of its listeners. Returns the function that delivers one to them. */
export function interceptPackets(socket: Socket, take: OnPacket): OnPacket {
  const emit = socket.emit.bind(socket) as (event: string | symbol, ...values: unknown[]) => boolean
  socket.emit = (event: string | symbol, ...values: unknown[]): boolean => {
    if (event !== 'message') return emit(event, ...values)
    take(values[0] as Buffer, values[1] as RemoteInfo)
    return true
  }
  return (packet, from) => emit('message', packet, from)
}
