import { ANNOUNCEMENT } from '../../../protocol/index.ts'
import { capabilitiesOfLedger, gossipDelayMs, isNewer, type LedgerValue, spacingOf } from '../../../rollout/index.ts'
import { whenNotBusy } from '../../base/round-budget.ts'
import { encodeDeltaMessage } from '../../network/gossip/deltas-topic.ts'
import type { LedgerStats } from '../client/stats.ts'
import type { LedgerContext } from '../context.ts'
import type { Announcements } from './announcements.ts'
import type { GroupNews } from './news.ts'
import { signValue } from './signed-values.ts'

export interface ValuePublisherDeps extends LedgerContext {
  readonly stats: LedgerStats
}

/**
 * The voter that writes a ledger value should gossip it. Once that gossip is this long overdue, another voter gossips
 * the value instead.
 */
const BACKUP_MS = 1_500
/**
 * The minimum wait for another voter to gossip its write, as a multiple of the interval between gossiped values. It
 * extends BACKUP_MS in a large rollout, where gossip is slower. Gossiping a value twice is costly: it is sent as a
 * delta, and members may have to fetch the older value that the delta is based on.
 */
const BACKUP_SPACINGS = 3

/** Gossips the values that this node writes to one ledger. Under load, one message covers several writes. */
export class ValuePublisher {
  readonly #news: GroupNews
  readonly #announcements: Announcements
  readonly #deps: ValuePublisherDeps
  #last: { readonly value: LedgerValue; readonly at: number } | undefined
  #pending: { readonly value: LedgerValue; readonly at: number } | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(news: GroupNews, announcements: Announcements, deps: ValuePublisherDeps) {
    this.#news = news
    this.#announcements = announcements
    this.#deps = deps
  }

  publish(value: LedgerValue): void {
    this.#schedule(value, 0)
  }

  isPending(value: LedgerValue): boolean {
    return this.#pending !== undefined && !isNewer(this.#pending.value, value)
  }

  /** Gossips another voter's write if that voter does not, which happens if it has crashed or runs fleetd 0.1. */
  backUp(value: LedgerValue): void {
    this.#schedule(
      value,
      capabilitiesOfLedger(value).batches ? Math.max(BACKUP_MS, BACKUP_SPACINGS * spacingOf(value)) : 0,
    )
  }

  /**
   * Records that another voter has gossiped this ledger value. Cancels this node's pending gossip unless it has a newer
   * value.
   */
  heard(value: LedgerValue): void {
    if (this.#last === undefined || isNewer(value, this.#last.value)) this.#last = { value, at: performance.now() }
    if (this.#pending === undefined || isNewer(this.#pending.value, value)) return
    clearTimeout(this.#timer)
    this.#pending = undefined
  }

  #schedule(value: LedgerValue, graceMs: number): void {
    const [last, pending, now] = [this.#last, this.#pending, performance.now()]
    const dueAt = last === undefined ? now : Math.max(now, last.at + gossipDelayMs(last.value, value))
    const at = Math.min(dueAt + graceMs, graceMs > 0 && pending !== undefined ? pending.at : Number.POSITIVE_INFINITY)
    this.#pending = { value, at }
    clearTimeout(this.#timer)
    const flush = (): void => whenNotBusy(() => this.flush())
    if (at > now) this.#timer = setTimeout(flush, at - now).unref()
    else flush()
  }

  /** Gossips the ledger value whose publication was delayed, if there is one. */
  flush(): void {
    const { network, trust, members, stats } = this.#deps
    const value = this.#pending?.value
    clearTimeout(this.#timer)
    if (value === undefined) return
    this.#pending = undefined
    this.#last = { value, at: performance.now() }
    const signed = signValue(this.#deps, value)
    this.#news.keep(signed)
    const isWhole = !members.takeDeltas()
    const message = isWhole
      ? signed.bytes
      : encodeDeltaMessage('notice', trust.sign(ANNOUNCEMENT, this.#announcements.add(signed)).bytes)
    network.publish(isWhole ? 'rollouts' : 'deltas', message)
    stats.gossiped += 1
    stats.largestGossipBytes = Math.max(stats.largestGossipBytes, message.byteLength)
  }
}
