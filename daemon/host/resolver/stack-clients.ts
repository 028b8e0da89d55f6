// Treats the containers of the private network as Docker's own DNS server does: a name or alias of the container's stack
// is answered without a search domain, and other names go to the name servers that the container has asked for.
import { setTimeout as sleep } from 'node:timers/promises'
import type { DnsClient } from '../../../protocol/api/index.ts'
import { setRecent } from '../../../protocol/index.ts'
import { RESOLVER_ADDRESS } from './address.ts'

const FRESH_MS = 250
/** How long a query waits for the daemon, and for how long no other does after that. */
const PATIENCE_MS = 500
const RETRY_MS = 2_000
const MAX_CLIENTS = 2_000

export type AskAboutClient = (address: string, signal: AbortSignal) => Promise<DnsClient>

interface Entry {
  client: DnsClient | undefined
  freshUntil: number
  asking?: Promise<void> | undefined
}

/** Remembers what the daemon has said of each client, and keeps to that while the daemon is down. */
export class StackClients {
  private readonly entries = new Map<string, Entry>()

  constructor(private readonly ask: AskAboutClient) {}

  /** Undefined for the host's own processes, and for a client that the daemon has never described. Never rejects. */
  async find(address: string): Promise<DnsClient | undefined> {
    if (address === RESOLVER_ADDRESS || address.startsWith('127.')) return undefined
    const entry = this.entries.get(address) ?? { client: undefined, freshUntil: 0 }
    setRecent(this.entries, address, entry, MAX_CLIENTS)
    if (performance.now() < entry.freshUntil) return entry.client
    entry.asking ??= this.refresh(address, entry)
    const isLate = await Promise.race([entry.asking, sleep(PATIENCE_MS, true, { ref: false })])
    if (isLate === true && entry.client !== undefined) entry.freshUntil = performance.now() + RETRY_MS
    // A new container has only this answer for its stack's names, so it waits for as long as the request takes.
    else await entry.asking
    return entry.client
  }

  private async refresh(address: string, entry: Entry): Promise<void> {
    const client = await this.ask(address, AbortSignal.timeout(RETRY_MS)).catch(() => undefined)
    entry.client = client ?? entry.client
    entry.freshUntil = performance.now() + (client === undefined ? RETRY_MS : FRESH_MS)
    entry.asking = undefined
  }
}
