import type { Stream } from '@libp2p/interface'
import { FleetError, LIMITS, type NodeId } from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Session, Sessions } from '../admission/sessions.ts'
import type { Channel } from '../network.ts'
import { type Frames, frames, nextFrame } from './frames.ts'

export const CHANNEL_PROTOCOL = '/fleetd/channel/1'

const LIMITS_PER_PEER = { maxInboundStreams: 64, maxOutboundStreams: 64 }
/** Time allowed for the opening side to name the service. */
const OPEN_TIMEOUT_MS = 10_000
/** How long a closed channel waits for the peer to read its remaining frames. */
const LINGER_MS = 5_000

/** Accepts channels from admitted peers. A channel for an unknown service is reset. */
export function acceptFrom(
  sessions: Sessions,
  handlers: ReadonlyMap<string, (channel: Channel) => void>,
): Promise<void> {
  return sessions.handle(
    CHANNEL_PROTOCOL,
    (session, stream) => takeChannel(session.peer, frames(stream, LIMITS.channelFrame), handlers),
    LIMITS_PER_PEER,
  )
}

/** Passes an incoming channel to its service's handler. Rejects with `not-found` if the service has no handler. */
export async function takeChannel(
  peer: NodeId,
  over: Frames,
  handlers: ReadonlyMap<string, (channel: Channel) => void>,
): Promise<void> {
  const service = await nextFrame(over, timeLimit(OPEN_TIMEOUT_MS))
  const handler = service === undefined ? undefined : handlers.get(Buffer.from(service).toString())
  if (handler === undefined)
    throw new FleetError(
      'not-found',
      'refused a channel from a peer: it did not name a channel type that this daemon supports',
    )
  handler(channelOver(peer, over))
}

/**
 * Opens a channel over an admitted connection. Rejects with `unavailable` on failure, or with `timeout` if `signal`
 * aborts first.
 */
export async function openOver(session: Session, service: string, signal: AbortSignal): Promise<Channel> {
  let stream: Stream | undefined
  try {
    stream = await session.connection.newStream(CHANNEL_PROTOCOL, { signal, runOnLimitedConnection: true })
    return await beginChannel(session.peer, frames(stream, LIMITS.channelFrame), service)
  } catch (cause) {
    stream?.abort(new Error('failed to open a channel to the peer'))
    const code = signal.aborted ? 'timeout' : 'unavailable'
    throw new FleetError(code, `cannot open the ${service} channel to peer ${session.peer}: ${String(cause)}`, {
      cause,
    })
  }
}

/** Starts a channel from the opening side by sending the service name. */
export async function beginChannel(peer: NodeId, over: Frames, service: string): Promise<Channel> {
  await over.send(Buffer.from(service))
  return channelOver(peer, over)
}

function channelOver(peer: NodeId, over: Frames): Channel {
  let closed = false
  let byPeer = false
  let wake = () => {}

  /** Handles a close by the peer: sending stops, but frames already received can still be read. */
  const finish = () => {
    if (closed) return
    closed = true
    byPeer = true
    over.abort(new Error('the peer closed the channel'))
  }
  const close: Channel['close'] = how => {
    if (closed) return
    closed = true
    wake()
    // Send the queued frames first. If the peer does not reset the stream after reading them, reset it after LINGER_MS.
    const reset = () => over.abort(new Error('the channel is closed'))
    if (how?.discard === true) return reset()
    void over.end().then(() => setTimeout(reset, LINGER_MS).unref())
  }

  // Read one frame ahead, so that a caller that only sends still notices when the peer closes.
  const read = () => {
    const next = over.incoming.next()
    next.then(({ done }) => done === true && finish(), finish)
    return next
  }
  let ahead = read()
  /** Returns the next frame, or undefined once either side has closed. */
  const nextAhead = () =>
    new Promise<Uint8Array | undefined>(resolve => {
      wake = () => resolve(undefined)
      // Treat a reset like a clean end. The caller can tell from the frames' content whether any are missing.
      ahead.then(({ value }) => resolve(value ?? undefined), wake)
    })
  async function* incoming(): AsyncGenerator<Uint8Array, void, undefined> {
    try {
      while (!closed || byPeer) {
        const frame = await nextAhead()
        if (frame === undefined) return
        ahead = read()
        yield frame
      }
    } finally {
      close()
    }
  }

  return {
    peer,
    get receivedBytes() {
      return over.receivedBytes
    },
    frames: incoming(),
    memory: over.memory,
    async send(frame, headroom) {
      if (closed) throw new FleetError('unavailable', `the channel to ${peer} is closed`)
      if (frame.byteLength > LIMITS.channelFrame)
        throw new FleetError(
          'too-large',
          `a channel frame may have at most ${LIMITS.channelFrame} bytes, but this one has ${frame.byteLength}`,
        )
      try {
        await over.send(frame, headroom)
      } catch (cause) {
        throw new FleetError('unavailable', `the channel to ${peer} was closed`, { cause })
      }
    },
    close,
  }
}
