import { createSocket } from 'node:dgram'
import { on, once } from 'node:events'
import { connect, isIPv6 } from 'node:net'
import { failure, framed, isFailure, isResponseTo, messagesOf, type Query, RCODE } from './messages.ts'

/** How long to wait for a DNS server before also asking the next one. Clients give up after about five seconds. */
const NEXT_SERVER_MS = 1_000
const TIMEOUT_MS = 5_000

export interface NameServer {
  readonly host: string
  readonly port: number
}

/** Passes a query to the servers in their order, and returns the first useful response. Never rejects. */
export function forward(query: Query, servers: readonly NameServer[]): Promise<Buffer> {
  const done = new AbortController()
  const waiting = [...servers]
  let open = 0
  return new Promise(resolve => {
    const finish = (response = failure(query, RCODE.failed)): void => {
      clearInterval(nextServer)
      clearTimeout(deadline)
      done.abort()
      resolve(response)
    }
    const askNext = async (): Promise<void> => {
      const server = waiting.shift()
      if (server === undefined) return open === 0 ? finish() : undefined
      open += 1
      const response = await EXCHANGES[query.transport](query, server, done.signal).catch(() => undefined)
      open -= 1
      if (done.signal.aborted) return
      return response === undefined || isFailure(response) ? askNext() : finish(response)
    }
    const nextServer = setInterval(askNext, NEXT_SERVER_MS)
    const deadline = setTimeout(finish, TIMEOUT_MS)
    void askNext()
  })
}

/** Sends a query over a new UDP socket, whose random port makes responses hard to forge (RFC 5452). */
async function overUdp(query: Query, { host, port }: NameServer, signal: AbortSignal): Promise<Buffer | undefined> {
  const socket = createSocket(isIPv6(host) ? 'udp6' : 'udp4').on('error', () => undefined)
  try {
    socket.connect(port, host)
    await once(socket, 'connect', { signal })
    socket.send(query.packet)
    for await (const [response] of on(socket, 'message', { signal })) if (isResponseTo(query, response)) return response
    return undefined
  } finally {
    socket.close()
  }
}

async function overTcp(query: Query, { host, port }: NameServer, signal: AbortSignal): Promise<Buffer | undefined> {
  const socket = connect({ host, port, signal })
  socket.write(framed(query.packet))
  for await (const response of messagesOf(socket)) if (isResponseTo(query, response)) return response
  return undefined
}

const EXCHANGES = { udp: overUdp, tcp: overTcp }
