// Gets a group one certificate for each name. A host that lacks one, or has one that is due, asks the same few hosts as
// every other: the witnesses. They answer with what they have, and lease the right to order to one host at a time.
// That needs no quorum, because an expired certificate is worse than a second order during a partition.
import pLimit from 'p-limit'
import type { Logger } from 'pino'
import { type Backoff, backoffMs, type NodeId, type Random, withJitter } from '../../../protocol/index.ts'
import { type Entry, emptyEntry, idOf, isDue, isHeldBack, isObsolete, merge, withFailure } from './entries.ts'
import type { Issued } from './issue.job.ts'

const WITNESSES = 5
/** How many other hosts are asked before an order, in case all witnesses are new. */
const OTHERS = 32
export const ORDER_TIMEOUT_MS = 90_000
const LEASE_MS = ORDER_TIMEOUT_MS + 30_000
/** How long an order waits for hosts that should answer and do not. */
const PATIENCE_MS = 30_000
const POLL: Backoff = { first: 1_000, last: 15_000, factor: 1.3 }
/** Spreads the first requests of a large group, which would otherwise reach the witnesses in the same second. */
const SPREAD_MS_PER_HOST = 30
const CONCURRENCY = 4
const MAX_ENTRIES = 4_096

/** A certificate that the group needs. */
export interface Wanted<Order = unknown> extends Pick<Entry, 'name' | 'issuer'> {
  /** The newest rollout of the name's app or of the ingress. */
  readonly generation: number
  /** False while an order could only fail. */
  readonly canOrder: boolean
  readonly order: Order
}

export interface Request {
  readonly entry: Entry
  /** Asks for the lease. A request without it ends the sender's lease. */
  readonly wantsLease: boolean
}

export interface Reply {
  readonly entry: Entry
  readonly isGranted: boolean
}

export interface CertificatesInit<Order> {
  readonly self: NodeId
  readonly stored: readonly Entry[]
  /** The hosts of the group that should answer, this one included. */
  hosts(): readonly NodeId[]
  /** False while this host may not have heard of all of its group. */
  knowsGroup(): boolean
  /** Resolves to null if the host takes no part, because it does not hold the group's secret. */
  ask(host: NodeId, request: Request, order: Order, signal: AbortSignal): Promise<Reply | null>
  issue(order: Order, signal: AbortSignal): Promise<Issued>
  save(entries: readonly Entry[]): Promise<void>
  now(): number
  readonly random: Random
  readonly log: Pick<Logger, 'info' | 'warn'>
}

interface Search {
  readonly since: number
  rounds: number
  nextAt: number
  running?: Promise<void> | undefined
}

export class Certificates<Order = unknown> {
  private readonly entries: Map<string, Entry>
  private readonly leases = new Map<string, { readonly holder: NodeId; readonly until: number }>()
  private readonly searches = new Map<string, Search>()
  private readonly inTurn = pLimit(CONCURRENCY)
  private readonly stopped = new AbortController()
  private isSaved = true

  constructor(private readonly init: CertificatesInit<Order>) {
    this.entries = new Map(init.stored.map(entry => [idOf(entry), entry]))
  }

  entry(wanted: Pick<Entry, 'name' | 'issuer'>): Entry {
    return this.entries.get(idOf(wanted)) ?? emptyEntry(wanted)
  }

  /** Call about once a second. Starts to look for each certificate that is missing or due. */
  maintain(wanted: readonly Wanted<Order>[]): void {
    const { now, random, hosts } = this.init
    const due = new Map(wanted.filter(each => isDue(this.entry(each), now())).map(each => [idOf(each), each]))
    for (const [id, { running }] of this.searches) if (!due.has(id) && running === undefined) this.searches.delete(id)
    for (const [id, each] of due) {
      const firstAt = (): number => now() + random.int(Math.max(0, hosts().length - OTHERS) * SPREAD_MS_PER_HOST + 1)
      const search = this.searches.get(id) ?? { since: now(), rounds: 0, nextAt: firstAt() }
      this.searches.set(id, search)
      if (search.running !== undefined || now() < search.nextAt) continue
      search.running = this.inTurn(() => this.round(each, search)).finally(() => {
        search.nextAt = now() + withJitter(backoffMs(POLL, search.rounds++), random)
        search.running = undefined
      })
    }
  }

  /** Answers as a witness. */
  async answer(from: NodeId, { entry, wantsLease }: Request): Promise<Reply> {
    const { now, hosts } = this.init
    await this.learn(entry)
    for (const [id, { until }] of this.leases) if (until <= now()) this.leases.delete(id)
    const [id, holder] = [idOf(entry), this.leases.get(idOf(entry))?.holder]
    const isFree = holder === undefined || holder === from || !hosts().includes(holder)
    const isGranted = wantsLease && isFree && this.leases.size < MAX_ENTRIES
    if (isGranted) this.leases.set(id, { holder: from, until: now() + LEASE_MS })
    else if (holder === from) this.leases.delete(id)
    return { entry: this.entry(entry), isGranted }
  }

  /** Deletes every certificate and key. */
  async clear(): Promise<void> {
    this.entries.clear()
    await this.init.save([])
  }

  async stop(): Promise<void> {
    this.stopped.abort()
    await Promise.all([...this.searches.values()].map(({ running }) => running))
  }

  private async round(wanted: Wanted<Order>, search: Search): Promise<void> {
    const { hosts, knowsGroup, now, random } = this.init
    const sorted = hosts().toSorted()
    const [witnesses, others] = [sorted.slice(0, WITNESSES), random.shuffle(sorted.slice(WITNESSES)).slice(0, OTHERS)]
    const needsOrder = (): boolean => {
      const entry = this.entry(wanted)
      const isNeeded = isDue(entry, now()) && !isHeldBack(entry, now(), wanted.generation)
      return isNeeded && wanted.canOrder && !this.stopped.signal.aborted
    }
    let isSure = knowsGroup()
    const ask = (host: NodeId, wantsLease: boolean): Promise<Reply | null> =>
      this.exchange(host, wanted, wantsLease).catch(() => {
        isSure = false
        return null
      })
    const tell = (all: readonly NodeId[]): Promise<unknown> => Promise.all(all.map(host => ask(host, false)))

    if (!needsOrder()) return void (await tell(search.rounds % 4 === 3 ? [...witnesses, ...others] : witnesses))
    // Every host takes the leases in the same order, so one of them gets all.
    for (const [at, host] of witnesses.entries())
      if ((await ask(host, true))?.isGranted === false || !needsOrder())
        return void (await tell(witnesses.slice(0, at + 1)))
    await tell(others)
    if (needsOrder() && (isSure || now() - search.since >= PATIENCE_MS)) await this.order(wanted)
    await tell([...witnesses, ...others])
  }

  private async exchange(host: NodeId, wanted: Wanted<Order>, wantsLease: boolean): Promise<Reply | null> {
    const { self, ask } = this.init
    const request = { entry: this.entry(wanted), wantsLease }
    if (host === self) return this.answer(self, request)
    const reply = await ask(host, request, wanted.order, this.stopped.signal)
    if (reply !== null && idOf(reply.entry) === idOf(wanted)) await this.learn(reply.entry)
    return reply
  }

  private async order(wanted: Wanted<Order>): Promise<void> {
    const { issue, now, log } = this.init
    const { name, generation } = wanted
    const issued = await issue(wanted.order, this.stopped.signal).catch(
      (error: Error): Issued => ({ type: 'failed', reason: error.message }),
    )
    if (issued.type === 'issued') {
      log.info({ event: 'certificate-issued', domain: name }, `obtained a certificate for ${name}`)
      await this.learn({ ...emptyEntry(wanted), certificate: issued.certificate })
    }
    if (this.stopped.signal.aborted || !isDue(this.entry(wanted), now())) return
    const failure =
      issued.type === 'failed' ? issued : { reason: "the new certificate is already due; check the hosts' clocks" }
    log.warn(
      { event: 'certificate-failed', domain: name },
      `cannot obtain a certificate for ${name}: ${failure.reason}`,
    )
    await this.learn(withFailure(this.entry(wanted), failure, now(), generation))
  }

  /** Never rejects. A certificate that cannot be saved is still served and passed on. */
  private async learn(news: Entry): Promise<void> {
    const { now, save, log } = this.init
    const [id, known] = [idOf(news), this.entry(news)]
    const merged = merge(known, news)
    const isSame = JSON.stringify(merged) === JSON.stringify(known)
    if ((isSame && this.isSaved) || (!this.entries.has(id) && this.entries.size >= MAX_ENTRIES)) return
    for (const [other, entry] of this.entries) if (isObsolete(entry, now())) this.entries.delete(other)
    this.entries.set(id, merged)
    this.isSaved = true
    await save([...this.entries.values()]).catch(error => {
      this.isSaved = false
      log.warn({ err: error }, "cannot save the group's certificates")
    })
  }
}
