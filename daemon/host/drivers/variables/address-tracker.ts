/** How long a new lease must last before a program moves to it. */
export const NEW_ADDRESS_MS = 5_000
/** How long any other change must last. A shorter one is taken for a flapping link. */
export const OUTAGE_MS = 30_000

export interface HostAddresses {
  /** FLEET_ADDRESS. On a host without a network it is a stand-in, such as 127.0.0.1, and not among `usable`. */
  readonly best: string
  /** The addresses at which other hosts can reach this one. */
  readonly usable: readonly string[]
}

/**
 * - `stay`: the program has the best address, or the host has none to move it to.
 * - `hold`: its address has just gone and may return, so a new run gets it too.
 * - `unreachable`: peers cannot reach it, and they could at the best address.
 * - `outdated`: peers can reach it, but the host prefers another address.
 */
export type AddressVerdict = 'stay' | 'hold' | 'unreachable' | 'outdated'

/** Decides when a program has to leave the address that it was started with. */
export class AddressTracker {
  /** The host's addresses when the program's was last the best. Unknown if it was adopted after the change. */
  private known: readonly string[] | undefined
  private change: { readonly key: string; readonly since: number } | undefined

  constructor(readonly address: string) {}

  /** `now` must be monotonic. */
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
