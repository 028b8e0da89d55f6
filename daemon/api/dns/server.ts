import { createSocket, type RemoteInfo } from 'node:dgram'
import { once } from 'node:events'
import { type AddressInfo, createServer, isIPv6, type Socket } from 'node:net'
import type { Logger } from 'pino'
import { connectionLimit } from '../../base/descriptors.ts'
import { isLoopback } from '../../network/addresses/address.ts'
import { endpointOf, isLocalHost, parseAddress } from '../../network/index.ts'
import { listenError } from '../http/listen.ts'
import { MAX_QUERY_BYTES } from './packets.ts'
import { createRateLimiter } from './rate-limit.ts'
import { createResponder, type ResponderInit } from './responder.ts'

/** Queries over these limits are dropped; resolvers retry. */
const RATES = { each: { perSecond: 100, burst: 200 }, all: { perSecond: 1_000, burst: 2_000 }, maxClients: 1_024 }
/**
 * Higher query limits for loopback TCP. Caddy sends one TCP query for each pending HTTP request, and fails the request
 * if the query is dropped.
 */
const LOCAL_TCP_RATES = { ...RATES, all: { perSecond: 10_000, burst: 20_000 } }
/** The maximum number of TCP connections, and their idle timeout in milliseconds. */
const TCP = { connections: 64, idle: 10_000 }

export interface Dns {
  /** `HOST:PORT`, with the bound port. */
  readonly address: string
  close(): Promise<void>
}

export interface DnsInit extends ResponderInit {
  /** The address to listen on, as `HOST:PORT`. */
  readonly address: string
  readonly log: Logger
}

/** Serves DNS over UDP and TCP on one port. Throws `unavailable` if it cannot listen there. */
export async function createDns({ address, log, ...init }: DnsInit): Promise<Dns> {
  const { host, port } = endpointOf(parseAddress(address))
  const limiters = { localTcp: createRateLimiter(LOCAL_TCP_RATES), other: createRateLimiter(RATES) }
  const respond = createResponder(init)
  const reply = async (
    packet: Uint8Array,
    transport: 'udp' | 'tcp',
    from: string | undefined,
  ): Promise<Uint8Array | undefined> => {
    // Ignore public source addresses: they may be spoofed for a reflection attack, and the member list is private.
    const client = from?.replace(/%.*$/, '').replace(/^::ffff:/, '')
    if (client === undefined || !isLocalHost(client)) return undefined
    const limiter = transport === 'tcp' && isLoopback(client) ? limiters.localTcp : limiters.other
    if (!limiter.take(init.now(), client)) return undefined
    try {
      return await respond(packet, transport === 'udp' && isLoopback(client) ? 'local-udp' : transport)
    } catch (error) {
      log.error({ err: error }, 'failed to answer a DNS query')
      return undefined
    }
  }

  const sockets = new Set<Socket>()
  const server = createServer({ allowHalfOpen: true }, socket => {
    sockets.add(socket)
    socket.once('close', () => sockets.delete(socket))
    serve(socket, packet => reply(packet, 'tcp', socket.remoteAddress)).catch(() => socket.destroy())
  })
  server.maxConnections = connectionLimit(TCP.connections)
  await once(server.listen({ host, port }), 'listening').catch(error => {
    throw listenError('DNS', address, '--dns', error)
  })
  server.on('error', error => log.error({ err: error }, 'DNS server (TCP) failed'))
  const bound = (server.address() as AddressInfo).port

  const udp = createSocket({ type: isIPv6(host) ? 'udp6' : 'udp4' })
  udp.on('message', async (packet: Uint8Array, { address: to, port: toPort }: RemoteInfo) => {
    const made = await reply(packet, 'udp', to)
    // Send errors are ignored; the resolver retries.
    if (made !== undefined && server.listening) udp.send(made, toPort, to, () => undefined)
  })
  await once(udp.bind({ port: bound, address: host }), 'listening').catch(error => {
    server.close()
    throw listenError('DNS', address, '--dns', error)
  })
  udp.on('error', error => log.error({ err: error }, 'DNS server (UDP) failed'))
  return {
    address: `${isIPv6(host) ? `[${host}]` : host}:${bound}`,
    async close() {
      const closed = Promise.all([once(server.close(), 'close'), once(udp.close(), 'close')])
      for (const socket of sockets) socket.destroy()
      await closed
    },
  }
}

/** Answers the queries on one TCP connection in order. Each has a two-byte length prefix (RFC 1035, 4.2.2). */
async function serve(socket: Socket, reply: (packet: Uint8Array) => Promise<Uint8Array | undefined>): Promise<void> {
  let held = Buffer.alloc(0)
  socket.setTimeout(TCP.idle, () => socket.destroy())
  socket.on('error', () => undefined)
  for await (const part of socket.iterator({ destroyOnReturn: false })) {
    held = Buffer.concat([held, part])
    while (held.byteLength >= 2) {
      const length = held.readUInt16BE(0)
      if (length > MAX_QUERY_BYTES) return void socket.destroy()
      if (held.byteLength < 2 + length) break
      const made = await reply(held.subarray(2, 2 + length))
      held = held.subarray(2 + length)
      if (made === undefined) return void socket.destroy()
      const head = Buffer.alloc(2)
      head.writeUInt16BE(made.byteLength)
      // Backpressure: stop reading queries until the client has read the responses.
      if (!socket.write(Buffer.concat([head, made]))) await once(socket, 'drain')
    }
  }
  socket.end()
}
