import type { Logger } from 'pino'
import { type Address, LIMITS } from '../../../protocol/index.ts'
import type { Endpoint } from './address.ts'
import { type AdvertiseSettings, advertisedAddresses } from './advertised.ts'

/** Where this node listens, and the addresses that it advertises as the host's interfaces change. */
export interface OwnAddresses {
  bound(): readonly Endpoint[]
  /** The direct addresses that were last advertised. */
  direct(): readonly Address[]
  /** Combines the direct and relayed addresses, truncated to the address limit of a member record. */
  withRelayed(relayed: readonly Address[]): readonly Address[]
  listening(bound: readonly Endpoint[]): void
  /**
   * Rereads the addresses and returns whether to advertise them again. While offline, the host keeps its old addresses.
   */
  refresh(): boolean
}

export function createOwnAddresses(settings: AdvertiseSettings, log: Logger): OwnAddresses {
  let bound: readonly Endpoint[] = []
  let direct: readonly Address[] = []
  /**
   * Who could reach this host when the `direct` addresses were chosen: 0 for only itself, 1 for its containers, and 2
   * for other hosts.
   */
  let reach = 0
  /** Whether the host has lost the interfaces through which it reaches its peers. */
  let cutOff = false

  return {
    bound: () => bound,
    direct: () => direct,
    withRelayed(relayed) {
      // Reserve room for the relayed addresses, which exist only when the direct addresses are unreachable.
      const room = Math.max(LIMITS.addresses / 2, LIMITS.addresses - relayed.length)
      return [...direct.slice(0, room), ...relayed].slice(0, LIMITS.addresses)
    },
    listening(endpoints) {
      bound = endpoints
      const advertised = advertisedAddresses(bound, settings)
      direct = advertised.addresses
      reach = advertised.reach
      if (direct.length === 0)
        log.warn('this host has no address to advertise yet, so peers cannot dial it; check --interface and --lan-only')
    },
    refresh() {
      if (bound.length === 0) return false
      const now = advertisedAddresses(bound, settings)
      // Count the network as lost even if container addresses remain, since a container bridge stays up when the host
      // is unplugged.
      const lost = now.reach === 0 || now.reach < reach
      const back = cutOff && !lost
      cutOff = lost
      if (!lost) reach = now.reach
      if (lost || (now.addresses.join() === direct.join() && !back)) return false
      direct = now.addresses
      log.info({ addresses: direct }, "this host's addresses changed, or its network came back")
      return true
    },
  }
}
