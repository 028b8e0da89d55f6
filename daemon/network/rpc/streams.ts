import type { Session } from '../admission/sessions.ts'
import { type Frames, frames } from '../streams/frames.ts'
import { RPC_FRAME } from './messages.ts'

// Opening a stream costs more than a small request, so a client reuses streams, as with HTTP/1.1 keep-alive. A stream
// carries one request at a time, so a large response delays no other request, and a reset cancels only one.

export const RPC_PROTOCOL = '/fleetd/rpc/1'

/** How long a client keeps an idle stream open. */
export const KEEP_ALIVE_MS = 15_000
/** The maximum number of idle streams kept per connection. */
const MAX_IDLE = 4

/** A client's RPC stream. A read is always pending, so that the client notices when the server ends the stream. */
export interface RpcStream {
  readonly over: Frames
  /** The next frame, or undefined once the server has ended the stream. */
  readonly next: Promise<Uint8Array | undefined>
}

const idleStreams = new WeakMap<Session, Map<RpcStream, NodeJS.Timeout>>()

function readAhead(over: Frames): RpcStream {
  const next = over.incoming.next().then(({ value }) => value ?? undefined)
  next.catch(() => {}) // avoids an unhandled rejection while the stream is idle
  return { over, next }
}

/** Takes the most recently used idle stream, so that surplus streams expire. Opens a new stream if none is idle. */
export async function takeStream(session: Session, signal: AbortSignal): Promise<RpcStream> {
  const idle = idleStreams.get(session)
  const kept = [...(idle?.keys() ?? [])].at(-1)
  if (kept === undefined) {
    const stream = await session.connection.newStream(RPC_PROTOCOL, { signal, runOnLimitedConnection: true })
    return readAhead(frames(stream, RPC_FRAME))
  }
  clearTimeout(idle!.get(kept))
  idle!.delete(kept)
  return kept
}

/**
 * Returns a stream to the idle pool after a response. A stream that is not reusable, or does not fit in the pool, is
 * closed.
 */
export function returnStream(session: Session, { over }: RpcStream, isReusable: boolean): void {
  const idle = idleStreams.get(session) ?? new Map<RpcStream, NodeJS.Timeout>()
  idleStreams.set(session, idle)
  const stream = readAhead(over)
  if (!isReusable || idle.size >= MAX_IDLE) return void over.end()
  const forget = (): boolean => {
    clearTimeout(idle.get(stream))
    return idle.delete(stream)
  }
  idle.set(stream, setTimeout(() => forget() && over.end(), KEEP_ALIVE_MS).unref())
  const discard = (): void =>
    void (forget() && over.abort(new Error('discarding an idle RPC stream: it was closed or received unexpected data')))
  stream.next.then(discard, discard)
}
