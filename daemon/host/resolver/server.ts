import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { pipeline } from 'node:stream/promises'
import type { DnsClient } from '../../../protocol/api/index.ts'
import { STACKS_PROBE } from './address.ts'
import {
  addressAnswer,
  failure,
  framed,
  messagesOf,
  parseQuery,
  type Query,
  RCODE,
  type Transport,
} from './messages.ts'

/** The maximum number of pending queries, per client and in total. The limits also break DNS forwarding loops. */
const MAX_OPEN = { each: 500, all: 2_000 }
const MAX_CONNECTIONS = 256
const IDLE_MS = 10_000

export interface ResolverInit {
  readonly host: string
  readonly port: number
  isOwnClient(address: string): boolean
  /** Neither `answerFleetName` nor `forward` may reject. */
  answerFleetName(query: Query): Promise<Buffer>
  /** `servers` is empty for the host's own name servers. */
  forward(query: Query, servers: readonly string[]): Promise<Buffer>
  /** Describes a container of the private network. May not reject either. */
  findClient?(address: string): Promise<DnsClient | undefined>
}

type Reply = (packet: Buffer, transport: Transport, client: string) => Promise<Buffer | undefined>

/** Serves UDP and TCP. Rejects if it cannot listen. */
export async function startResolver(init: ResolverInit): Promise<{ readonly port: number; close(): void }> {
  const reply = replier(init)
  const tcp = createServer({ allowHalfOpen: true }, socket => {
    if (init.isOwnClient(socket.remoteAddress ?? '')) serve(socket, reply)
    else socket.destroy()
  })
  tcp.maxConnections = MAX_CONNECTIONS
  await once(tcp.listen(init.port, init.host), 'listening')
  const { port } = tcp.address() as AddressInfo
  const udp = createSocket('udp4').on('message', async (packet, from) => {
    const response = await reply(packet, 'udp', from.address)
    // Skip source port 0, which a forged packet may have and which makes `send` throw. Ignore send errors, because the
    // client retries.
    if (response !== undefined && from.port > 0) udp.send(response, from.port, from.address, () => undefined)
  })
  await once(udp.bind(port, init.host), 'listening')
  return {
    port,
    close() {
      tcp.close()
      udp.close()
    },
  }
}

async function respond(init: ResolverInit, query: Query, address: string): Promise<Buffer> {
  if (query.name === STACKS_PROBE) return addressAnswer(query, init.host)
  if (query.topLabel === 'fleet') return init.answerFleetName(query)
  const { names = [], servers = [] } = (await init.findClient?.(address)) ?? {}
  const found = names.find(({ name }) => name === query.name)
  return found === undefined ? init.forward(query, servers) : addressAnswer(query, found.address)
}

function replier(init: ResolverInit): Reply {
  const open = new Map<string, number>()
  let total = 0
  const count = (client: string, change: number): void => {
    total += change
    open.set(client, (open.get(client) ?? 0) + change)
    if (open.get(client) === 0) open.delete(client)
  }
  return async (packet, transport, client) => {
    const query = parseQuery(packet, transport)
    if (query === undefined) return undefined
    // Refuse outside clients, so that they try their next server at once. The reply is no larger than the query, so it
    // cannot be used for traffic amplification.
    if (!init.isOwnClient(client)) return failure(query, RCODE.refused)
    if (total >= MAX_OPEN.all || (open.get(client) ?? 0) >= MAX_OPEN.each) return failure(query, RCODE.failed)
    count(client, 1)
    const response = await respond(init, query, client)
    count(client, -1)
    return response
  }
}

function serve(socket: Socket, reply: Reply): void {
  const client = socket.remoteAddress ?? ''
  async function* responses(): AsyncGenerator<Buffer> {
    // Keep the socket open at end of input: the client may half-close before it has read the last response.
    for await (const packet of messagesOf(socket.iterator({ destroyOnReturn: false }))) {
      const response = await reply(packet, 'tcp', client)
      if (response === undefined) return
      yield framed(response)
    }
  }
  socket.setTimeout(IDLE_MS, () => socket.destroy()).on('error', () => undefined)
  pipeline(responses, socket).catch(() => socket.destroy())
}
