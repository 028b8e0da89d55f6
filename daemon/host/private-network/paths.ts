// Tests the path to other hosts. Their rules refuse a datagram to PROBE_PORT, so the refusal proves that one of that
// size has arrived. This needs no raw socket here, and no daemon there.
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { timeLimit } from '../../base/time-limit.ts'

export const PROBE_PORT = 9
const HEADER_BYTES = 28
const TIMEOUT_MS = 1_500
const PROBES_PER_ROUND = 8
const RECHECK_MS = 60_000
/** A new tunnel needs some time for its handshake, and a single datagram may be lost. */
const FAILURES_TO_REPORT = 4

/** `too-large`: small packets arrive, but those of the tunnel's MTU do not. */
export type PathFault = 'silent' | 'too-large'

export type Probe = (address: string, bytes: number) => Promise<boolean>

const arrives: Probe = async (address, bytes) => {
  const socket = createSocket('udp4')
  const refused = once(socket, 'error', { signal: timeLimit(TIMEOUT_MS) })
  socket.connect(
    PROBE_PORT,
    address,
    (error?: Error) => error ?? socket.send(Buffer.alloc(bytes - HEADER_BYTES), () => undefined),
  )
  const [error] = await refused.catch(() => [])
  socket.close()
  return (error as NodeJS.ErrnoException | undefined)?.code === 'ECONNREFUSED'
}

interface Path {
  readonly at: number
  readonly fault: PathFault | undefined
  readonly failures: number
}

export class Paths {
  private known = new Map<string, Path>()

  constructor(
    private readonly probe: Probe = arrives,
    private readonly now = (): number => performance.now(),
  ) {}

  faultOf(address: string): PathFault | undefined {
    const path = this.known.get(address)
    return path !== undefined && path.failures >= FAILURES_TO_REPORT ? path.fault : undefined
  }

  /** Tests the few paths that have waited longest. One that fails is due at once. */
  async testSome(addresses: readonly string[], mtu: number): Promise<void> {
    const wanted = new Set(addresses)
    this.known = new Map([...this.known].filter(([address]) => wanted.has(address)))
    const dueAt = (address: string): number => {
      const path = this.known.get(address)
      return path === undefined ? this.now() : path.at + (path.fault === undefined ? RECHECK_MS : 0)
    }
    const due = addresses.filter(address => dueAt(address) <= this.now()).sort((a, b) => dueAt(a) - dueAt(b))
    await Promise.all(due.slice(0, PROBES_PER_ROUND).map(address => this.test(address, mtu)))
  }

  private async test(address: string, mtu: number): Promise<void> {
    const fault = (await this.probe(address, mtu))
      ? undefined
      : (await this.probe(address, HEADER_BYTES + 1))
        ? 'too-large'
        : 'silent'
    const failures = fault === undefined ? 0 : (this.known.get(address)?.failures ?? 0) + 1
    this.known.set(address, { at: this.now(), fault, failures })
  }
}
