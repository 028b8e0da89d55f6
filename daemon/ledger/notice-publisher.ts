import { ANNOUNCEMENT } from '../../protocol/index.ts'
import { type LedgerValue, noticeDelayMs } from '../../rollout/index.ts'
import { encodeDeltaMessage } from '../network/deltas-topic.ts'
import type { Announcements } from './announcements.ts'
import type { GroupNews } from './news.ts'
import { type NoticeDeps, signNotice } from './notices.ts'
import type { LedgerStats } from './stats.ts'

export interface NoticePublisherDeps extends NoticeDeps {
  /** Whether every member reads announcements. */
  readonly takesDeltas: () => boolean
  readonly stats: LedgerStats
}

/** Gossips the values that this node has written to one ledger. While that is busy, one notice covers several. */
export class NoticePublisher {
  readonly #news: GroupNews
  readonly #announcements: Announcements
  readonly #deps: NoticePublisherDeps
  #last: { readonly value: LedgerValue; readonly at: number } | undefined
  #pending: LedgerValue | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(news: GroupNews, announcements: Announcements, deps: NoticePublisherDeps) {
    this.#news = news
    this.#announcements = announcements
    this.#deps = deps
  }

  publish(value: LedgerValue): void {
    const last = this.#last
    const waitMs = last === undefined ? 0 : last.at + noticeDelayMs(last.value, value) - performance.now()
    this.#pending = value
    clearTimeout(this.#timer)
    if (waitMs > 0) this.#timer = setTimeout(() => this.flush(), waitMs).unref()
    else this.flush()
  }

  /** Gossips the value that is waiting, if there is one. */
  flush(): void {
    const { network, trust, stats, takesDeltas } = this.#deps
    const value = this.#pending
    clearTimeout(this.#timer)
    if (value === undefined) return
    this.#pending = undefined
    this.#last = { value, at: performance.now() }
    const notice = signNotice(this.#deps, value)
    this.#news.keep(notice)
    const isWhole = !takesDeltas()
    const message = isWhole
      ? notice.bytes
      : encodeDeltaMessage('notice', trust.sign(ANNOUNCEMENT, this.#announcements.add(notice)).bytes)
    network.publish(isWhole ? 'rollouts' : 'deltas', message)
    stats.notices += 1
    stats.largestNoticeBytes = Math.max(stats.largestNoticeBytes, message.byteLength)
  }
}
