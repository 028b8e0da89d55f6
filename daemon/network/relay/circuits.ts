import { type Connection, type PeerId, start, stop, type Transport } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { type Address, FleetError, type NodeId } from '../../../protocol/index.ts'
import type { Session } from '../sessions.ts'
import { parseRelayed, type RelayedAddress, relayedAddress } from './address.ts'
import { componentsFor, type RelayContext } from './components.ts'

/** Concurrent incoming connections through one relay. */
const MAX_CONNECTIONS_PER_RELAY = 64
/** Addresses advertised per relay, usually one IPv4 and one IPv6. */
const ADDRESSES_PER_RELAY = 2

/** This node's own use of relays. */
export interface Circuits {
  /** Dials a member through a relay that is directly connected. The result is authenticated but not yet admitted. */
  dial(node: NodeId, via: RelayedAddress, signal: AbortSignal): Promise<Connection>
  /** Reserves a slot at a relay and returns the addresses to advertise. The reservation ends with the session. */
  reserve(session: Session): Promise<readonly Address[]>
  stop(): Promise<void>
}

/** Private members of the library's relay transport. */
interface Reserving extends Transport {
  readonly reservationStore: Pick<EventTarget, 'addEventListener'> & {
    addRelay(peer: PeerId, type: 'configured'): Promise<{ details: { reservation: { addrs: Uint8Array[] } } }>
    hasReservation(peer: PeerId): boolean
  }
}

/** Loads the relay library on first use. `ended` is called when a reservation expires or is being renewed. */
export function createCircuits(ground: RelayContext, ended: (relay: NodeId) => void): Circuits {
  const { node, sessions } = ground
  let loading: Promise<Reserving> | undefined

  const load = async (): Promise<Reserving> => {
    const { circuitRelayTransport } = await import('./library.ts')
    const transport: Reserving = circuitRelayTransport()(
      componentsFor(
        ground,
        (protocol, handler) =>
          sessions.handle(
            protocol,
            async ({ connection }, stream) => {
              if (!transport.reservationStore.hasReservation(connection.remotePeer))
                throw new FleetError('refused', 'this node has no reservation at that relay')
              await handler({ connection, stream })
            },
            { maxInboundStreams: MAX_CONNECTIONS_PER_RELAY, maxOutboundStreams: MAX_CONNECTIONS_PER_RELAY },
          ),
        () => false,
      ),
    ) as Reserving
    await start(transport)
    transport.reservationStore.addEventListener('relay:removed', event =>
      ended(String((event as CustomEvent<{ relay: PeerId }>).detail.relay) as NodeId),
    )
    return transport
  }
  const transport = (): Promise<Reserving> => {
    loading ??= load()
    return loading
  }

  return {
    async dial(to, via, signal) {
      const { upgrader } = node.components
      return (await transport()).dial(multiaddr(`${relayedAddress(via)}/p2p/${to}`), { signal, upgrader })
    },
    async reserve({ peer, connection }) {
      const { reservationStore } = await transport()
      const { details } = await reservationStore.addRelay(connection.remotePeer, 'configured')
      const found = details.reservation.addrs.flatMap(bytes => {
        const via = parseRelayed(`${multiaddr(bytes)}/p2p-circuit` as Address)
        return via?.relay === peer ? [relayedAddress(via)] : []
      })
      return [...new Set(found)].slice(0, ADDRESSES_PER_RELAY)
    },
    async stop() {
      const loaded = await loading
      if (loaded !== undefined) await stop(loaded)
    },
  }
}
