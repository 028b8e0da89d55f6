import * as z from 'zod'
import {
  type AlertChange,
  type AlertMessage,
  alertMessageSchema,
  backoffMs,
  type Millis,
  type Receipt,
} from '../../protocol/index.ts'
import { messageIdOf, receiptOf } from './messages.ts'

/** How many holders of a target try to reach it. Each waits a turn longer than the one before. */
export const MAX_SENDERS = 5
/** Longer than a request may take. */
const TURN_MS = 12_000
/** Gives a receipt time to follow its message, and stays within Slack's one message a second. */
const SPACING_MS = 1_100
/** After a start or a freeze, receipts for the queued messages may still be on their way. */
const CATCH_UP_MS = 8_000
/** How long the majority has to withdraw what a host announced while it was cut off. */
const REVIEW_MS = 40_000
const RETRY = { first: 2_000, last: 60_000 }
const RETRY_AFTER_REFUSAL = { first: 30_000, last: 15 * 60_000 }
const MAX_RETRY_AFTER_MS = 60 * 60_000
/** How often a message that the target finds malformed is tried, before it makes way for the next. */
const MAX_REJECTIONS = 3
const MAX_QUEUED = 64
const MAX_AGE_MS = 24 * 60 * 60_000

export const storedQueueSchema = z
  .array(z.object({ message: alertMessageSchema, mayBeRead: z.boolean() }))
  .max(MAX_QUEUED)
export type StoredQueue = z.infer<typeof storedQueueSchema>

/** `failed` may pass by itself, `refused` is about the URL, and `rejected` is about this message. */
export type DeliveryResult =
  | { readonly type: 'sent' }
  | {
      readonly type: 'failed' | 'refused' | 'rejected'
      readonly reason: string
      readonly retryAfterMs?: number
      /** The request was sent, but got no answer. */
      readonly mayBeRead?: boolean
    }

export interface SenderView {
  /** This host's place among the target's senders, or -1. */
  readonly turn: number
  readonly isInMinority: boolean
  /** When this daemon started, or last woke from a freeze. */
  readonly awakeSince: number
}

interface Queued {
  message: AlertMessage
  readonly since: Millis
  rejections: number
  /** An attempt ended without an answer. */
  mayBeRead: boolean
}

const isUnconfirmed = ({ status, fromMinority }: AlertChange): boolean => status === 'firing' && fromMinority === true

const withAlerts = (message: AlertMessage, alerts: AlertChange[]): AlertMessage => ({
  ...message,
  id: messageIdOf(alerts),
  alerts,
})

/** The messages that one target has not received, as one of its holders knows them. */
export class Outbox {
  #queue: Queued[]
  #sending: { readonly queued: Queued; readonly message: AlertMessage } | undefined
  #failures = 0
  #retryAt = 0
  /** When a turn may begin at the earliest. */
  #readyAt = 0
  #minorityAt = Number.NEGATIVE_INFINITY
  #problem: string | undefined

  constructor(stored: StoredQueue, now: Millis) {
    this.#queue = stored.map(each => ({ ...each, since: now, rejections: 0 }))
  }

  get isEmpty(): boolean {
    return this.#queue.length === 0
  }

  /** Why this host's last attempt failed, unless a message has arrived since. */
  get problem(): string | undefined {
    return this.#problem
  }

  stored(): StoredQueue {
    return this.#queue.map(each => ({
      message: each.message,
      mayBeRead: each.mayBeRead || each === this.#sending?.queued,
    }))
  }

  add(message: AlertMessage, now: Millis): void {
    // An alert from a cut-off host that is withdrawn before anyone has read it was most likely false.
    const unread = this.stored().flatMap(each => (each.mayBeRead ? [] : each.message.alerts.filter(isUnconfirmed)))
    const replaced = new Set(unread.map(({ id }) => id)).intersection(new Set(message.alerts.map(({ id }) => id)))
    this.#remove(({ id }) => replaced.has(id))
    const alerts = message.alerts.filter(({ id, status }) => status === 'firing' || !replaced.has(id))
    if (alerts.length === 0) return
    const queued = { message: withAlerts(message, alerts), since: now, rejections: 0, mayBeRead: false }
    this.#queue = [...this.#queue, queued].slice(-MAX_QUEUED)
  }

  /** Call when any host has delivered a message. */
  received({ firing, resolved }: Omit<Receipt, 'target'>, now: Millis): void {
    this.#remove(({ id, status }) => resolved.includes(id) || (status === 'firing' && firing.includes(id)))
    this.#readyAt = Math.max(this.#readyAt, now + SPACING_MS)
    this.#failures = 0
    this.#retryAt = 0
    this.#problem = undefined
  }

  /** Returns the message to send now, for which `finished` must then be called. Call it about once a second. */
  next(now: Millis, { turn, isInMinority, awakeSince }: SenderView): AlertMessage | undefined {
    if (this.#sending !== undefined) return undefined
    this.#queue = this.#queue.filter(({ since }) => now - since < MAX_AGE_MS)
    if (isInMinority) this.#minorityAt = now
    if (turn < 0 || now < this.#retryAt) return undefined
    const dueAt = ({ message, since }: Queued): number =>
      !isInMinority && message.alerts.some(isUnconfirmed)
        ? Math.max(since, this.#minorityAt) + REVIEW_MS
        : since + SPACING_MS
    const queued = this.#queue.find(
      each => now >= Math.max(dueAt(each), this.#readyAt, awakeSince + CATCH_UP_MS) + turn * TURN_MS,
    )
    this.#sending = queued && { queued, message: queued.message }
    return queued?.message
  }

  finished(result: DeliveryResult, now: Millis): void {
    const { queued: sent, message } = this.#sending!
    this.#sending = undefined
    if (result.type === 'sent') return this.received(receiptOf(message), now)
    if (!this.#queue.includes(sent)) return
    this.#problem = result.reason
    sent.mayBeRead ||= result.mayBeRead === true
    if (result.type === 'rejected' && ++sent.rejections >= MAX_REJECTIONS)
      this.#queue = this.#queue.filter(each => each !== sent)
    const delayMs = backoffMs(result.type === 'refused' ? RETRY_AFTER_REFUSAL : RETRY, this.#failures++)
    this.#retryAt = now + Math.max(delayMs, Math.min(result.retryAfterMs ?? 0, MAX_RETRY_AFTER_MS))
  }

  #remove(isObsolete: (change: AlertChange) => boolean): void {
    for (const each of this.#queue) {
      const alerts = each.message.alerts.filter(change => !isObsolete(change))
      if (alerts.length < each.message.alerts.length) each.message = withAlerts(each.message, alerts)
    }
    this.#queue = this.#queue.filter(({ message }) => message.alerts.length > 0)
  }
}
