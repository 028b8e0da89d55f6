import { type Connection, start, stop, type Transport } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { type Address, FleetError, type NodeId } from '../../../protocol/index.ts'
import type { Session } from '../admission/sessions.ts'
import { reserveOnce } from '../libp2p/patches/index.ts'
import { parseRelayed, type RelayedAddress, relayedAddress } from './address.ts'
import { componentsFor, type RelayContext } from './components.ts'

/** The maximum number of concurrent incoming connections through one relay. */
const MAX_CONNECTIONS_PER_RELAY = 64
/** The number of addresses advertised per relay, usually one IPv4 and one IPv6. */
const ADDRESSES_PER_RELAY = 2
const RESERVE_TIMEOUT_MS = 8_000

/** This node's own use of relays. */
export interface Circuits {
  /** Dials a member through a relay that is directly connected. The result is authenticated but not yet admitted. */
  dial(node: NodeId, via: RelayedAddress, signal: AbortSignal): Promise<Connection>
  /**
   * Makes or renews a reservation and returns the addresses to advertise. Calls must not overlap, because the relay
   * library drops queued reservation requests.
   */
  reserve(session: Session): Promise<readonly Address[]>
  stop(): Promise<void>
}

/** Loads the relay library on first use. Connections are accepted only from relays for which `uses` is true. */
export function createCircuits(ground: RelayContext, uses: (relay: NodeId) => boolean): Circuits {
  const { node, sessions } = ground
  let loading: Promise<Transport> | undefined

  const load = async (): Promise<Transport> => {
    const { circuitRelayTransport } = await import('./library.ts')
    const transport = circuitRelayTransport({ reservationCompletionTimeout: RESERVE_TIMEOUT_MS })(
      componentsFor(
        ground,
        (protocol, handler) =>
          sessions.handle(
            protocol,
            async ({ peer, connection }, stream) => {
              if (!uses(peer))
                throw new FleetError(
                  'refused',
                  'refused a relayed connection: this node is not registered with that relay',
                )
              await handler({ connection, stream })
            },
            { maxInboundStreams: MAX_CONNECTIONS_PER_RELAY, maxOutboundStreams: MAX_CONNECTIONS_PER_RELAY },
          ),
        () => false,
      ),
    )
    await start(transport)
    return transport
  }
  const transport = (): Promise<Transport> => {
    loading ??= load()
    return loading
  }

  return {
    async dial(to, via, signal) {
      const { upgrader } = node.components
      return (await transport()).dial(multiaddr(`${relayedAddress(via)}/p2p/${to}`), { signal, upgrader })
    },
    async reserve({ peer, connection }) {
      const addresses = await reserveOnce(await transport(), connection.remotePeer)
      const found = addresses.flatMap(bytes => {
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
