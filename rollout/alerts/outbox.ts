import * as z from 'zod'
import {
  type AlertChange,
  type AlertMessage,
  alertMessageSchema,
  backoffMs,
  type Millis,
} from '../../protocol/index.ts'

/** How many holders of a target try to reach it. Each waits a turn longer than the one before. */
export const MAX_SENDERS = 5
/** Longer than a request may take. */
const TURN_MS = 12_000
/** Gives a receipt time to follow its message, and stays within Slack's one message a second. */
const SPACING_MS = 1_100
/** After a start or a freeze, receipts for the queued messages may still be on their way. */
const CATCH_UP_MS = 8_000
const MAX_LOOK_GAP_MS = 5_000
/** How long the majority has to withdraw what a host announced while it was cut off. */
const REVIEW_MS = 40_000
const RETRY = { first: 2_000, last: 60_000 }
const RETRY_AFTER_REFUSAL = { first: 30_000, last: 15 * 60_000 }
const MAX_RETRY_AFTER_MS = 60 * 60_000
/** How often a message that the target finds malformed is tried, before it makes way for the next. */
const MAX_REJECTIONS = 3
const MAX_QUEUED = 64
const MAX_AGE_MS = 24 * 60 * 60_000

export const storedQueueSchema = z.array(alertMessageSchema).max(MAX_QUEUED)
export type StoredQueue = z.infer<typeof storedQueueSchema>

/** `failed` may pass by itself, `refused` is about the URL, and `rejected` is about this message. */
export type DeliveryResult =
  | { readonly type: 'sent' }
  | { readonly type: 'failed' | 'refused' | 'rejected'; readonly reason: string; readonly retryAfterMs?: number }

interface Queued {
  message: AlertMessage
  readonly since: Millis
  rejections: number
}

const isUnconfirmed = ({ status, fromMinority }: AlertChange): boolean => status === 'firing' && fromMinority === true

/** The messages that one target has not received, as one of its holders knows them. */
export class Outbox {
  #queue: Queued[]
  #sending: Queued | undefined
  #failures = 0
  #retryAt = 0
  /** When a turn may begin at the earliest. */
  #readyAt = 0
  #minorityAt = Number.NEGATIVE_INFINITY
  #lookedAt = Number.NEGATIVE_INFINITY
  #problem: string | undefined

  constructor(stored: StoredQueue, now: Millis) {
    this.#queue = stored.map(message => ({ message, since: now, rejections: 0 }))
  }

  get isEmpty(): boolean {
    return this.#queue.length === 0
  }

  /** Why this host's last attempt failed, unless a message has arrived since. */
  get problem(): string | undefined {
    return this.#problem
  }

  stored(): StoredQueue {
    return this.#queue.map(({ message }) => message)
  }

  add(message: AlertMessage, now: Millis): void {
    // An alert from a cut-off host that is withdrawn before anyone has read it was most likely false.
    const unread = new Set(this.#queue.flatMap(each => each.message.alerts.filter(isUnconfirmed).map(({ id }) => id)))
    const replaced = new Set(message.alerts.map(({ id }) => id)).intersection(unread)
    const isRead = (id: string): boolean => this.#sending?.message.alerts.some(each => each.id === id) === true
    for (const each of this.#queue)
      if (each !== this.#sending)
        each.message = { ...each.message, alerts: each.message.alerts.filter(({ id }) => !replaced.has(id)) }
    const alerts = message.alerts.filter(({ id, status }) => status === 'firing' || !replaced.has(id) || isRead(id))
    this.#queue = [...this.#queue, { message: { ...message, alerts }, since: now, rejections: 0 }]
      .filter(each => each.message.alerts.length > 0)
      .slice(-MAX_QUEUED)
  }

  /** Call when any host has delivered a message, or with no id after a test message. */
  received(id: string | undefined, now: Millis): void {
    this.#queue = this.#queue.filter(({ message }) => message.id !== id)
    this.#readyAt = Math.max(this.#readyAt, now + SPACING_MS)
    this.#failures = 0
    this.#retryAt = 0
    this.#problem = undefined
  }

  /**
   * Returns the message to send now, for which `finished` must then be called. Call it about once a second. `turn`
   * gives this host's place among the senders, or -1, and is asked only if a message waits.
   */
  next(now: Millis, view: () => { readonly turn: number; readonly isInMinority: boolean }): AlertMessage | undefined {
    if (now - this.#lookedAt > MAX_LOOK_GAP_MS) this.#readyAt = Math.max(this.#readyAt, now + CATCH_UP_MS)
    this.#lookedAt = now
    if (this.isEmpty || this.#sending !== undefined) return undefined
    this.#queue = this.#queue.filter(({ since }) => now - since < MAX_AGE_MS)
    const { turn, isInMinority } = view()
    if (isInMinority) this.#minorityAt = now
    if (turn < 0 || now < this.#retryAt) return undefined
    const dueAt = ({ message, since }: Queued): number =>
      !isInMinority && message.alerts.some(isUnconfirmed)
        ? Math.max(since, this.#minorityAt) + REVIEW_MS
        : since + SPACING_MS
    this.#sending = this.#queue.find(each => now >= Math.max(dueAt(each), this.#readyAt) + turn * TURN_MS)
    return this.#sending?.message
  }

  finished(result: DeliveryResult, now: Millis): void {
    const sent = this.#sending!
    this.#sending = undefined
    if (result.type === 'sent') return this.received(sent.message.id, now)
    if (!this.#queue.includes(sent)) return
    this.#problem = result.reason
    if (result.type === 'rejected' && ++sent.rejections >= MAX_REJECTIONS)
      this.#queue = this.#queue.filter(each => each !== sent)
    const delayMs = backoffMs(result.type === 'refused' ? RETRY_AFTER_REFUSAL : RETRY, this.#failures++)
    this.#retryAt = now + Math.max(delayMs, Math.min(result.retryAfterMs ?? 0, MAX_RETRY_AFTER_MS))
  }
}
