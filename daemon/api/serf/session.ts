import type { Socket } from 'node:net'
import type { Logger } from 'pino'
import { toFleetError } from '../../../protocol/index.ts'
import type { SerfBackend } from './backend.ts'
import type { SerfClient } from './client.ts'
import { createPendingQueries } from './client.ts'
import { decodeMap, encodeResponse, headerSchema, parseMessage, type RequestHeader, type Seq } from './codec.ts'
import { COMMANDS, type Command, type Reply } from './commands/index.ts'
import { TEXTS } from './error-texts.ts'
import { createFramer } from './framer.ts'
import { createGate } from './gate.ts'
import { SERF_LIMITS } from './limits.ts'

export interface SessionInit {
  readonly socket: Socket
  readonly backend: SerfBackend
  readonly token: string | undefined
  readonly log: Logger
  /** Aborts when the daemon stops. The client still receives pending output. */
  readonly stopping: AbortSignal
}

/**
 * Serves one client, and resolves when its connection closes. Commands run one at a time, in order. A malformed message
 * closes the connection, because the start of the next one is unknown.
 */
export async function serve({ socket, backend, token, log, stopping }: SessionInit): Promise<void> {
  const gone = new AbortController()
  const gate = createGate(token)
  const client: SerfClient = {
    backend,
    gate,
    log,
    signal: gone.signal,
    streams: new Map(),
    monitor: undefined,
    queries: 0,
    pending: createPendingQueries(),
    send: (seq, body) => void write(encodeResponse(seq, '', body)),
  }
  const write = (bytes: Uint8Array): boolean => {
    if (!socket.writable) return true
    if (socket.writableLength > SERF_LIMITS.queued) {
      log.warn(
        { client: nameOf(socket), queued: socket.writableLength },
        `disconnecting Serf client ${nameOf(socket)}: it reads too slowly`,
      )
      socket.destroy()
      return true
    }
    return socket.write(bytes)
  }

  const handshakeTimer = setTimeout(() => {
    log.debug(
      `Serf client ${nameOf(socket)} did not complete the handshake within ${SERF_LIMITS.handshakeTimeoutMs} ms`,
    )
    socket.destroy()
  }, SERF_LIMITS.handshakeTimeoutMs)
  const closed = new Promise<void>(done => {
    socket.once('close', () => done())
  })
  const closeSoon = (): void => {
    gone.abort()
    const timeout = setTimeout(() => socket.destroy(), SERF_LIMITS.drainTimeoutMs)
    void closed.then(() => clearTimeout(timeout))
  }
  const end = (): void => {
    closeSoon()
    socket.end()
  }
  stopping.addEventListener('abort', end)
  void closed.then(() => gone.abort())
  const framer = createFramer(() => (gate.open() ? SERF_LIMITS.message : SERF_LIMITS.handshakeMessageBytes))
  const conversation = createConversation(client, async (seq, { error = '', body, after, last }) => {
    const taken = write(encodeResponse(seq, error, body))
    after?.()
    if (gate.open()) clearTimeout(handshakeTimer)
    if (!taken && last !== true) await drained(socket)
    return last !== true && !gone.signal.aborted
  })
  try {
    // Keep the socket open after the loop, so that the remaining input can be drained. Closing a socket with unread
    // input resets the connection, and the client would lose the last reply.
    read: for await (const chunk of socket.iterator({ destroyOnReturn: false })) {
      for (const value of framer(chunk as Uint8Array)) if (!(await conversation(value))) break read
    }
  } catch (error) {
    socket.end()
    const { code, message } = toFleetError(error)
    if (code !== 'internal') log.debug(`disconnected Serf client ${nameOf(socket)}: ${message}`)
    // Socket errors are routine and not logged. Anything else is unexpected.
    else if ((error as NodeJS.ErrnoException).code === undefined)
      log.error({ err: error }, 'disconnected a Serf client after an unexpected error')
  } finally {
    clearTimeout(handshakeTimer)
    stopping.removeEventListener('abort', end)
    // Let the client close the connection first. If a reply and the end of the stream arrive together, Serf's client
    // picks one of them at random, and may report "client closed" instead of the reply.
    closeSoon()
    for (const endStream of client.streams.values()) endStream()
    client.monitor?.end()
    socket.resume()
  }
  await closed
}

/**
 * Pairs headers with bodies and runs each request. The returned function resolves to false when the connection should
 * close, and throws `corrupt` for a malformed request.
 */
function createConversation(
  client: SerfClient,
  reply: (seq: Seq, reply: Reply) => Promise<boolean>,
): (value: Uint8Array) => Promise<boolean> {
  /**
   * A request whose body has not arrived yet. If `refused` is set, the refusal was already sent and the body will be
   * skipped.
   */
  let waiting: { header: RequestHeader; command: Command; refused: boolean } | undefined

  const begin = async (header: RequestHeader): Promise<boolean> => {
    const command = COMMANDS.get(header.Command)
    const refusal = client.gate.refusal(header.Command)
    if (refusal !== undefined || command === undefined) {
      // An unknown command may or may not have a body, so the stream cannot be parsed any further.
      const last = refusal?.last === true || command === undefined
      if (command?.body !== undefined) waiting = { header, command, refused: true }
      return reply(header.Seq, { error: refusal?.text ?? TEXTS.unsupportedCommand, last })
    }
    if (command.body === undefined) return answer(header, command, undefined)
    waiting = { header, command, refused: false }
    return true
  }

  const answer = async ({ Seq }: RequestHeader, command: Command, body: unknown): Promise<boolean> => {
    let result: Reply
    try {
      result = await command.run(body, client, Seq)
    } catch (error) {
      const failure = toFleetError(error)
      if (failure.code === 'internal') client.log.error({ err: error }, 'Serf command failed')
      result = { error: failure.message, body: command.empty }
    }
    return reply(Seq, result)
  }

  return async bytes => {
    const value = decodeMap(bytes)
    if (waiting === undefined) return begin(parseMessage(headerSchema, value))
    const { header, command, refused } = waiting
    waiting = undefined
    return refused || answer(header, command, parseMessage(command.body!, value))
  }
}

/** Resolves when the socket's write buffer has drained or the socket has closed. */
function drained(socket: Socket): Promise<void> {
  return new Promise(done => {
    const over = (): void => {
      socket.off('drain', over)
      socket.off('close', over)
      done()
    }
    socket.on('drain', over)
    socket.on('close', over)
    if (socket.destroyed) over()
  })
}

const nameOf = (socket: Socket): string => `${socket.remoteAddress}:${socket.remotePort}`
