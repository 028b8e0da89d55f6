import type { Millis } from '../protocol/index.ts'

/** How long items are collected before they are emitted, in milliseconds. */
export interface CoalescePeriods {
  /**
   * Emit after this long without a new item. A higher value makes handlers run later and less often. Serf's agent uses
   * 1,000.
   */
  readonly quiescent: number
  /** Emit at most this long after the first item, even if more keep arriving. Serf's agent uses 3,000. */
  readonly period: number
}

/** The defaults of Serf's agent (command/agent/config.go, QuiescentPeriod and CoalescePeriod). */
export const COALESCE: CoalescePeriods = { quiescent: 1_000, period: 3_000 }

/** The maximum number of pending keys. Adding a key beyond this limit flushes all pending items. */
const MAX_KEYS = 4_096

/**
 * Collects items and emits one per key: the last, or the result of `merge`. Nothing is emitted twice. Items come out in
 * the order in which the last item of each key arrived.
 */
export interface Coalescer<T> {
  /** Adds an item. Returns the items to emit immediately because the key limit was reached, or else an empty array. */
  add(now: Millis, item: T): T[]
  /** Removes and returns all pending items if they are due, else none. */
  due(now: Millis): T[]
  /** Removes and returns all pending items, due or not. */
  flush(): T[]
  /** When the pending items become due; Infinity if there are none. */
  nextAt(): number
}

export function createCoalescer<T>(
  keyOf: (item: T) => string,
  { merge = (_before, next) => next, quiescent, period }: CoalescePeriods & { merge?: (before: T, next: T) => T },
): Coalescer<T> {
  let gathered = new Map<string, T>()
  let first = 0
  let last = 0

  const nextAt = (): number =>
    gathered.size === 0 ? Number.POSITIVE_INFINITY : Math.min(first + period, last + quiescent)
  const flush = (): T[] => {
    const items = [...gathered.values()]
    gathered = new Map()
    return items
  }

  return {
    add(now, item) {
      const key = keyOf(item)
      const before = gathered.get(key)
      const full = before === undefined && gathered.size >= MAX_KEYS ? flush() : []
      if (gathered.size === 0) first = now
      last = now
      // Reinsert the key, so that map order follows each key's latest item.
      gathered.delete(key)
      gathered.set(key, before === undefined ? item : merge(before, item))
      return full
    },
    due: now => (now >= nextAt() ? flush() : []),
    flush,
    nextAt,
  }
}

/**
 * Merges two events for the same member. The later event wins, but if it is an `update`, the result keeps the earlier
 * event's type. This way, a join handler still runs for a member that joins and immediately changes a tag. In Serf, the
 * update replaces the join.
 */
export function lastOfMember<T extends { readonly event: string }>(before: T, next: T): T {
  return next.event === 'update' ? { ...next, event: before.event } : next
}
