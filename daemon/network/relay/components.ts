import type { CircuitRelayServerComponents, CircuitRelayTransportComponents } from '@libp2p/circuit-relay-v2'
import type { PeerId, StreamHandler } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { type Address, FleetError, type NodeId } from '../../../protocol/index.ts'
import type { Sessions } from '../admission/sessions.ts'
import type { Libp2pNode } from '../libp2p/node.ts'
import { silentLogger } from '../libp2p/silent-logger.ts'
import { isRelayed } from './address.ts'

/** The dependencies of the relay code. */
export interface RelayContext {
  readonly node: Libp2pNode
  readonly sessions: Sessions
  /** This node's direct addresses. */
  readonly direct: () => readonly Address[]
}

/**
 * Builds restricted libp2p components for the relay library. The library then sees only direct connections to admitted
 * peers, and cannot dial, store peers or run the identify protocol.
 */
export function componentsFor(
  { node: { components }, sessions, direct }: RelayContext,
  handle: (protocol: string, handler: StreamHandler) => Promise<void>,
  mayReserve: () => boolean,
): CircuitRelayServerComponents & CircuitRelayTransportComponents {
  const connections = (peer: PeerId) =>
    sessions
      .of(peer.toString() as NodeId)
      .map(({ connection }) => connection)
      .filter(connection => !isRelayed(connection))
  const restricted = {
    peerId: components.peerId,
    privateKey: components.privateKey,
    upgrader: components.upgrader,
    events: components.events,
    logger: silentLogger,
    registrar: {
      handle,
      unhandle: async () => {},
      register: async () => 'none',
      unregister() {},
    },
    connectionManager: {
      getConnections: connections,
      async openConnection(peer: PeerId) {
        const [connection] = connections(peer)
        if (connection === undefined)
          throw new FleetError('unavailable', `relaying requires a direct connection to ${peer}, but none is open`)
        return connection
      },
    },
    connectionGater: {
      denyInboundRelayReservation: () => !mayReserve(),
      denyOutboundRelayedConnection: (_from: PeerId, to: PeerId) => connections(to).length === 0,
    },
    addressManager: {
      getAddresses: () => direct().map(address => multiaddr(`${address}/p2p/${components.peerId}`)),
    },
    peerStore: { merge: async () => {}, all: async () => [] },
    transportManager: {
      async listen() {
        throw new FleetError('refused', 'cannot accept connections through a relay without first registering with it')
      },
    },
  }
  // biome-ignore lint/plugin: these are constructor arguments, cut down to the members that the library calls.
  return restricted as unknown as CircuitRelayServerComponents & CircuitRelayTransportComponents
}
