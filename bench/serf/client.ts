import { connect } from 'node:net'
import { decodeMultiStream, encode } from '@msgpack/msgpack'

/** A connection to a fleetd or Serf agent, using version 1 of Serf's RPC protocol. */
export interface SerfClient {
  /** Sends a command and returns the response body. Rejects on an error response or a timeout. */
  ask(command: string, body?: unknown): Promise<Record<string, unknown>>
  /** Calls `seen` with every event that the agent streams. */
  stream(type: string, seen: (event: Record<string, unknown>) => void): Promise<void>
  /**
   * Resolves when the agent next logs a line that contains `text`, or rejects after three minutes. Unlike polling, this
   * adds no load on the agent and gives exact timing.
   */
  logged(text: string): Promise<void>
  close(): void
}

/** Commands whose answer has no body after its header. */
const BARE: ReadonlySet<string> = new Set(['handshake', 'auth', 'event', 'monitor', 'stream', 'leave', 'tags'])
/** The timeout for an expected log line, in milliseconds. */
const LOGGED_WITHIN = 180_000
/** The RPC timeout, in milliseconds. A request to a paused agent times out, and the caller retries later. */
const PATIENCE = 10_000

export async function connectSerf(host: string, key: string): Promise<SerfClient> {
  const socket = connect({ host, port: 7373 })
  await new Promise<void>((done, fail) => {
    socket.once('connect', done)
    socket.once('error', fail)
  })
  const answers = new Map<number, { wantsBody: boolean; done: (body: unknown) => void; fail: (error: Error) => void }>()
  const streams = new Map<number, (event: Record<string, unknown>) => void>()
  let seq = 0

  const read = async (): Promise<void> => {
    const values = decodeMultiStream(socket) as AsyncGenerator<Record<string, unknown>>
    const next = async (): Promise<Record<string, unknown>> => (await values.next()).value as Record<string, unknown>
    for (;;) {
      const header = await next()
      if (header === undefined) return
      const id = Number(header.Seq)
      const answer = answers.get(id)
      if (answer === undefined) {
        const seen = streams.get(id)
        const event = await next()
        seen?.(event)
        continue
      }
      answers.delete(id)
      if (header.Error !== '') answer.fail(new Error(String(header.Error)))
      else answer.done(answer.wantsBody ? await next() : {})
    }
  }
  const lost = (error: Error): void => {
    for (const { fail } of answers.values()) fail(error)
    answers.clear()
  }
  read().then(() => lost(new Error('the agent closed the connection')), lost)
  socket.on('error', () => undefined)

  const send = (command: string, body: unknown, seen?: (event: Record<string, unknown>) => void) =>
    new Promise<Record<string, unknown>>((done, fail) => {
      seq += 1
      const id = seq
      const late = setTimeout(() => fail(new Error(`${host} did not answer ${command}`)), PATIENCE)
      answers.set(id, {
        wantsBody: !BARE.has(command),
        done(answer) {
          clearTimeout(late)
          done(answer as Record<string, unknown>)
        },
        fail(error) {
          clearTimeout(late)
          fail(error)
        },
      })
      if (seen !== undefined) streams.set(id, seen)
      const header = encode({ Command: command, Seq: id })
      socket.write(body === undefined ? header : Buffer.concat([header, encode(body)]))
    })

  await send('handshake', { Version: 1 })
  await send('auth', { AuthKey: key })
  const awaited = new Map<string, () => void>()
  await send('monitor', { LogLevel: 'INFO' }, ({ Log }) => {
    for (const [text, found] of awaited) if (String(Log).includes(text)) found()
  })
  return {
    ask: (command, body) => send(command, body),
    async stream(type, seen) {
      await send('stream', { Type: type }, seen)
    },
    logged: text =>
      new Promise((done, fail) => {
        const late = setTimeout(() => fail(new Error(`${host} does not say: ${text}`)), LOGGED_WITHIN)
        awaited.set(text, () => {
          clearTimeout(late)
          awaited.delete(text)
          done()
        })
      }),
    close: () => socket.destroy(),
  }
}
