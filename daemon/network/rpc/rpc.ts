import { FleetError, LIMITS, type NodeId, toFleetError } from '../../../protocol/index.ts'
import type { Session, Sessions } from '../admission/sessions.ts'
import type { RequestHandler } from '../network.ts'
import { type Frames, frames } from '../streams/frames.ts'
import { decodeRequest, decodeResponse, encodeFailure, encodeRequest, encodeResponse, RPC_FRAME } from './messages.ts'
import { KEEP_ALIVE_MS, RPC_PROTOCOL, type RpcStream, returnStream, takeStream } from './streams.ts'

/**
 * The limits on concurrent requests per peer. The outbound limit is lower because the receiver still counts streams
 * that are closing.
 */
const MAX_INBOUND = 128
const MAX_OUTBOUND = 64
/** Time allowed for a peer to send its request. */
const REQUEST_TIMEOUT_MS = 10_000
/**
 * How long the server waits for another request on a stream. Clients close idle streams much sooner, so that the server
 * does not close a stream just as a client reuses it.
 */
const IDLE_TIMEOUT_MS = 4 * KEEP_ALIVE_MS
/** Time allowed for a peer to read its response. An unread response can hold a mebibyte of this node's memory. */
const RESPONSE_TIMEOUT_MS = 30_000

/** A request handler that also receives the session, for use within this folder. */
export type SessionRequestHandler = (
  ...asked: [...Parameters<RequestHandler>, session: Session]
) => ReturnType<RequestHandler>

/** The number of incoming requests being served on each session. */
const serving = new WeakMap<Session, number>()

/** Whether a request is running on a connection, in either direction. */
export const hasRequests = (session: Session): boolean =>
  (serving.get(session) ?? 0) + (turns.get(session)?.running ?? 0) > 0

/** Serves the requests of admitted peers. */
export function serveRequests(
  sessions: Pick<Sessions, 'handle'>,
  handlers: ReadonlyMap<string, SessionRequestHandler>,
  responseTimeout = RESPONSE_TIMEOUT_MS,
): Promise<void> {
  async function serveStream(session: Session, over: Frames): Promise<void> {
    let gone: AbortController | undefined
    // If the stream closes for writing before the response is sent, the caller has gone, so cancel the handler.
    void over.over.then(() => gone?.abort())
    for (let waitMs = REQUEST_TIMEOUT_MS; ; waitMs = IDLE_TIMEOUT_MS) {
      const { value: request } = await within(
        waitMs,
        over,
        'timed out waiting for the peer to send a request',
        over.incoming.next(),
      )
      if (request === undefined) return over.end()
      gone = new AbortController()
      serving.set(session, (serving.get(session) ?? 0) + 1)
      try {
        const response = await answer(session, request, handlers, gone.signal)
        await within(responseTimeout, over, 'timed out waiting for the peer to read the response', over.send(response))
      } finally {
        serving.set(session, serving.get(session)! - 1)
        gone.abort(ANSWERED)
      }
    }
  }
  return sessions.handle(RPC_PROTOCOL, (session, stream) => serveStream(session, frames(stream, RPC_FRAME)), {
    maxInboundStreams: MAX_INBOUND,
    maxOutboundStreams: MAX_INBOUND,
  })
}

/** A shared abort reason. The default reason would capture a stack trace for every request. */
const ANSWERED = new Error('cancelled the remaining work for a request from a peer, because the request has ended')

/** Resets the stream unless `work` settles in time. */
function within<T>(timeoutMs: number, over: Frames, reason: string, work: Promise<T>): Promise<T> {
  const timer = setTimeout(() => over.abort(new Error(reason)), timeoutMs).unref()
  return work.finally(() => clearTimeout(timer))
}

async function answer(
  session: Session,
  request: Uint8Array,
  handlers: ReadonlyMap<string, SessionRequestHandler>,
  gone: AbortSignal,
): Promise<Uint8Array> {
  const { service, body } = decodeRequest(request)
  try {
    const handler = handlers.get(service)
    if (handler === undefined)
      throw new FleetError(
        'not-found',
        `the daemon that received the request has no RPC service named ${service.slice(0, 64)}`,
      )
    const response = await handler(session.peer, body, gone, session)
    if (response.byteLength > LIMITS.rpcMessage)
      throw new FleetError(
        'too-large',
        `the response to the ${service} request is ${response.byteLength} bytes, but the limit is ${LIMITS.rpcMessage}`,
      )
    return encodeResponse(response)
  } catch (error) {
    return encodeFailure(toFleetError(error))
  }
}

/** Sends one request over an admitted connection. Rejects with the handler's error, `timeout` or `unavailable`. */
export async function ask(
  session: Session,
  service: string,
  body: Uint8Array,
  signal: AbortSignal,
): Promise<Uint8Array> {
  if (body.byteLength > LIMITS.rpcMessage)
    throw new FleetError(
      'too-large',
      `a request to a peer may have at most ${LIMITS.rpcMessage} bytes, but this one has ${body.byteLength}`,
    )
  const release = await acquire(session, signal)
  let stream: RpcStream | undefined
  const reset = (): void => stream?.over.abort(new Error('the request to the peer failed or was cancelled'))
  signal.addEventListener('abort', reset, { once: true })
  try {
    stream = await takeStream(session, signal)
    signal.throwIfAborted()
    stream.over.send(encodeRequest({ service, body })).catch(() => {}) // a failure shows as a missing response
    const frame = await stream.next
    if (frame === undefined)
      throw new FleetError('unavailable', `${session.peer} closed the connection before it answered`)
    const answered = stream
    let isReusable = false
    try {
      return decodeResponse(frame, () => {
        isReusable = true
      })
    } finally {
      returnStream(session, answered, isReusable)
      stream = undefined
    }
  } catch (error) {
    reset()
    throw unanswered(session.peer, service, signal, error)
  } finally {
    signal.removeEventListener('abort', reset)
    release()
  }
}

function unanswered(peer: NodeId, service: string, signal: AbortSignal, error: unknown): FleetError {
  if (signal.aborted)
    return new FleetError('timeout', `${peer} did not answer the ${service} request in time`, { cause: error })
  if (error instanceof FleetError) return error
  const reason = error instanceof Error ? error.message : String(error)
  return new FleetError('unavailable', `the ${service} request to ${peer} failed: ${reason}`, { cause: error })
}

interface Turns {
  running: number
  readonly waiting: (() => void)[]
}

const turns = new WeakMap<Session, Turns>()

/**
 * Waits for one of a session's outbound request slots and returns its release function. Rejects with `timeout` on
 * abort.
 */
async function acquire(session: Session, signal: AbortSignal): Promise<() => void> {
  const state = turns.get(session) ?? { running: 0, waiting: [] }
  turns.set(session, state)
  if (signal.aborted) throw new FleetError('timeout', 'the request was cancelled')
  if (state.running >= MAX_OUTBOUND) {
    await new Promise<void>((resolve, reject) => {
      const go = () => {
        signal.removeEventListener('abort', abort)
        resolve()
      }
      const abort = () => {
        state.waiting.splice(state.waiting.indexOf(go), 1)
        reject(
          new FleetError(
            'timeout',
            `timed out waiting to send a request: too many requests to ${session.peer} are in progress`,
          ),
        )
      }
      state.waiting.push(go)
      signal.addEventListener('abort', abort, { once: true })
    })
  } else state.running++
  return () => {
    const next = state.waiting.shift()
    if (next === undefined) state.running--
    else next()
  }
}
