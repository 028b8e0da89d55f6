import { connect, type Socket } from 'node:net'
import { decodeMultiStream, encode } from '@msgpack/msgpack'

/** A minimal Serf RPC client over a plain socket. It decodes responses independently of the server's code. */
export interface RawClient {
  readonly socket: Socket
  /** Sends a request header, followed by the body if one is given. */
  send(command: string, seq: number | bigint, body?: unknown): void
  /** Returns the next decoded value, or undefined if the connection closes first. */
  next(): Promise<unknown>
  /** Sends a request and returns the response header. */
  ask(command: string, seq: number, body?: unknown): Promise<unknown>
  close(): void
}

export async function rawClient(address: string): Promise<RawClient> {
  const port = Number(address.split(':').at(-1))
  const socket = connect({ host: '127.0.0.1', port })
  await new Promise((done, fail) => {
    socket.once('connect', done)
    socket.once('error', fail)
  })
  socket.on('error', () => undefined)
  const values = decodeMultiStream<undefined>(socket, { useBigInt64: true })
  const client: RawClient = {
    socket,
    send(command, seq, body) {
      const header = encode({ Command: command, Seq: seq }, { useBigInt64: true })
      socket.write(body === undefined ? header : Buffer.concat([header, encode(body)]))
    },
    async next() {
      try {
        const { value, done } = await values.next()
        return done ? undefined : plain(value)
      } catch (error) {
        // Treat a socket error as a closed connection.
        if ((error as NodeJS.ErrnoException).code !== undefined) return undefined
        throw error
      }
    },
    ask(command, seq, body) {
      client.send(command, seq, body)
      return client.next()
    },
    close: () => socket.destroy(),
  }
  return client
}

/** Converts Buffer fields to plain Uint8Arrays, so that equal bytes compare as equal. */
function plain(value: unknown): unknown {
  return Object.fromEntries(
    Object.entries(value as object).map(([key, item]) => [key, Buffer.isBuffer(item) ? new Uint8Array(item) : item]),
  )
}

/** Connects a client and completes the Serf RPC handshake. */
export async function greeted(address: string): Promise<RawClient> {
  const client = await rawClient(address)
  await client.ask('handshake', 0, { Version: 1 })
  return client
}
