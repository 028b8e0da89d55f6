import { type Stream, type StreamHandler, start, stop } from '@libp2p/interface'
import { FleetError } from '../../../protocol/index.ts'
import { onStreamEnd } from '../libp2p/muxer.ts'
import { type ReservationStore, replaceReservationStore } from '../libp2p/patches/index.ts'
import { componentsFor, type RelayContext } from './components.ts'

/**
 * The id of circuit relay v2's hop protocol. It is copied here so that a handler can be registered without loading the
 * relay library.
 */
export const HOP_PROTOCOL = '/libp2p/circuit/relay/0.2.0/hop'

/**
 * The limits on concurrent relayed connections, in total and per peer. Each connection can buffer 1 MiB in each
 * direction.
 */
const MAX_RELAYED = 128
const MAX_RELAYED_PER_PEER = 32
/** How long a stream may stay open after the peer has closed its side. */
const LINGER_MS = 5_000

/**
 * Relays connections between admitted peers, one of which must hold a reservation. `mayReserve` is checked before each
 * reservation. Returns a stop function.
 */
export async function startRelayServer(
  ground: RelayContext,
  slots: ReservationStore,
  mayReserve: () => boolean,
): Promise<() => Promise<void>> {
  let server: Promise<{ handler: StreamHandler; end: () => Promise<void> }> | undefined
  const carried = new Set<Stream>()
  let sweepTimer: NodeJS.Timeout | undefined
  /** Closes finished streams, because the library never closes its side after answering. */
  const endAnswered = (): void => {
    for (const stream of carried)
      if (Date.now() - (stream.timeline.closeRead ?? Number.POSITIVE_INFINITY) >= LINGER_MS) {
        carried.delete(stream)
        stream.close({ signal: AbortSignal.timeout(LINGER_MS) }).catch(error => stream.abort(error as Error))
      }
    sweepTimer = carried.size === 0 ? undefined : setTimeout(endAnswered, LINGER_MS).unref()
  }

  const load = async (): Promise<{ handler: StreamHandler; end: () => Promise<void> }> => {
    const { circuitRelayServer } = await import('./library.ts')
    let handler: StreamHandler | undefined
    const components = componentsFor(
      ground,
      async (_protocol, given) => {
        handler = given
      },
      mayReserve,
    )
    const service = circuitRelayServer({ maxOutboundStopStreams: MAX_RELAYED_PER_PEER })(components)
    replaceReservationStore(service, slots)
    await start(service)
    if (handler === undefined)
      throw new FleetError(
        'internal',
        'internal error: cannot act as a relay: the relay library registered no stream handler',
      )
    return { handler, end: () => stop(service) }
  }

  await ground.sessions.handle(
    HOP_PROTOCOL,
    async ({ connection }, stream) => {
      if (carried.size >= MAX_RELAYED)
        throw new FleetError('unavailable', `this node is already relaying the maximum of ${MAX_RELAYED} connections`)
      carried.add(stream)
      sweepTimer ??= setTimeout(endAnswered, LINGER_MS).unref()
      onStreamEnd(stream, () => void carried.delete(stream))
      server ??= load()
      const { handler } = await server
      await handler({ connection, stream })
    },
    { maxInboundStreams: MAX_RELAYED_PER_PEER, maxOutboundStreams: MAX_RELAYED_PER_PEER },
  )
  return async () => {
    clearTimeout(sweepTimer)
    await (await server)?.end()
  }
}
