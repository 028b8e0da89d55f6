import type { Connection } from '@libp2p/interface'
import { type Address, type NodeId, parseNodeId } from '../../../protocol/index.ts'
import { parseAddress } from '../addresses/address.ts'

/** The address of a member that cannot be dialled directly. It names a relay to which the member stays connected. */
export interface RelayedAddress {
  readonly relay: NodeId
  /** Where the relay itself is dialled. */
  readonly at: Address
}

const RELAYED = /^(\/.+)\/p2p\/([^/]+)\/p2p-circuit$/

/** Formats a relayed address as `/ip4/192.0.2.1/tcp/7946/p2p/RELAY/p2p-circuit`. */
export const relayedAddress = ({ relay, at }: RelayedAddress): Address => `${at}/p2p/${relay}/p2p-circuit` as Address

/** Parses a relayed address. Returns undefined for a direct or invalid one. */
export function parseRelayed(address: Address): RelayedAddress | undefined {
  const [, at, relay] = RELAYED.exec(address) ?? []
  if (at === undefined || relay === undefined) return undefined
  try {
    return { relay: parseNodeId(relay), at: parseAddress(at) }
  } catch {
    return undefined
  }
}

/** Whether a member with these addresses cannot be dialled directly, as behind NAT. */
export const needsRelay = (addresses: readonly Address[]): boolean =>
  addresses.some(address => address.endsWith('/p2p-circuit'))

export const isRelayed = ({ remoteAddr }: Connection): boolean => remoteAddr.toString().includes('/p2p-circuit')
