import { FleetError } from '../../../protocol/index.ts'
import { tcpListeners, udpListeners } from './checks/listeners.ts'

/** Below the kernel's ephemeral ports, so that no outgoing connection takes a port before its program listens. */
export const FREE_PORTS = { first: 20_000, last: 23_999 } as const

export interface PortRequest {
  /** Who gets the port. No one else gets it until this holder takes another. */
  readonly holder: string
  /** The port to keep, if it is still free. */
  readonly preferred?: number | undefined
  /** Whether a port belongs to another app, even if that is down. */
  isClaimed?(port: number): boolean
}

/** Chooses the value of FLEET_PORT for this host's instances. */
export class FreePorts {
  private readonly held = new Map<string, number>()

  /**
   * Records the port of an instance that an earlier daemon started. Returns false if that daemon cannot have chosen it,
   * since the number may come from the app's environment.
   */
  keep(holder: string, port: number): boolean {
    const isHeld = [...this.held].some(([other, held]) => other !== holder && held === port)
    if (!Number.isInteger(port) || port < FREE_PORTS.first || port > FREE_PORTS.last || isHeld) return false
    this.held.set(holder, port)
    return true
  }

  async take({ holder, preferred, isClaimed }: PortRequest): Promise<number> {
    const taken = new Set([...(await tcpListeners()), ...(await udpListeners())].map(({ port }) => port))
    for (const [other, port] of this.held) if (other !== holder || port !== preferred) taken.add(port)
    const isFree = (port: number): boolean => !taken.has(port) && isClaimed?.(port) !== true
    const give = (port: number): number => {
      this.held.set(holder, port)
      return port
    }
    if (preferred !== undefined && isFree(preferred)) return give(preferred)
    const { first, last } = FREE_PORTS
    const count = last - first + 1
    // A random start makes it unlikely that a client with an old answer reaches another app.
    const start = Math.floor(Math.random() * count)
    for (let step = 0; step < count; step++) {
      const port = first + ((start + step) % count)
      if (isFree(port)) return give(port)
    }
    throw new FleetError('unavailable', `cannot choose FLEET_PORT: every port from ${first} to ${last} is in use`)
  }
}
