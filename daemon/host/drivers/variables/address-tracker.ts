/** How long a newly acquired address, such as a DHCP lease, must persist before a program is moved to it. */
export const NEW_ADDRESS_MS = 5_000
/**
 * How long an address change must persist before a program is moved. Shorter changes are treated as a flapping link.
 * NEW_ADDRESS_MS applies instead if the program's address is gone and a newly acquired one replaces it.
 */
export const OUTAGE_MS = 30_000

export interface HostAddresses {
  /** The value of FLEET_ADDRESS. Without a network it is a fallback, such as 127.0.0.1, that is not in `usable`. */
  readonly best: string
  /** The addresses at which other hosts can reach this one. */
  readonly usable: readonly string[]
}

/**
 * - `stay`: the program has the host's preferred address, or there is no other address to move to.
 * - `hold`: the program's address has just disappeared and may return, so a restarted program keeps it.
 * - `unreachable`: peers cannot reach the program, but could at the preferred address.
 * - `outdated`: peers can reach the program, but the host prefers another address.
 */
export type AddressVerdict = 'stay' | 'hold' | 'unreachable' | 'outdated'

/** Decides when a program must be moved from the host address that it was started with to another address. */
export class AddressTracker {
  /**
   * The host's usable addresses at the last check in which the program's address was also the host's best one.
   * Undefined if there has been no such check since this daemon adopted the program.
   */
  private known: readonly string[] | undefined
  private change: { readonly key: string; readonly since: number } | undefined

  constructor(readonly address: string) {}

  /** Decides whether the program should keep its address, given the host's addresses. `now` must be monotonic. */
  step(now: number, { best, usable }: HostAddresses): AddressVerdict {
    const isUsable = usable.includes(this.address)
    if (best === this.address) {
      this.known = usable
      this.change = undefined
      return 'stay'
    }
    const key = `${best} ${isUsable}`
    if (this.change?.key !== key) this.change = { key, since: now }
    const elapsed = now - this.change.since
    const canMove = usable.includes(best)
    if (isUsable) return canMove && elapsed >= OUTAGE_MS ? 'outdated' : 'stay'
    if (canMove && this.known?.includes(best) === false) return elapsed >= NEW_ADDRESS_MS ? 'unreachable' : 'stay'
    if (elapsed < OUTAGE_MS) return 'hold'
    return canMove ? 'unreachable' : 'stay'
  }
}
