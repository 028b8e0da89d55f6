import { createAgenda } from './heap.ts'

/** How far ahead the wheel can schedule, in milliseconds. A power of two that exceeds nearly all membership timers. */
const SPAN = 16_384

export interface Wheel {
  add(at: number, run: () => void): void
  /** Removes and returns the next event that is due by `until`. */
  next(until: number): { readonly at: number; readonly run: () => void } | undefined
}

/**
 * A timing wheel with one list per virtual millisecond, for constant-time insertion and removal. Events too far ahead
 * for the wheel wait in a heap. Times are rounded up to whole milliseconds. Within one millisecond, the heap's events
 * run before the wheel's, each in insertion order.
 */
export function createWheel(start: number): Wheel {
  const slots: (() => void)[][] = Array.from({ length: SPAN }, () => [])
  const far = createAgenda()
  let now = start
  /** The position in the current millisecond's list. */
  let taken = 0
  let near = 0

  const turn = (): void => {
    if (taken > 0) slots[now % SPAN] = []
    taken = 0
    now += 1
    for (let at = far.peek(); at !== undefined && at < now + SPAN; at = far.peek()) put(far.next()!)
  }
  const put = ({ at, run }: { at: number; run: () => void }): void => {
    near += 1
    slots[at % SPAN]!.push(run)
  }
  /** Advances until an event is due or `until` is reached. */
  const find = (until: number): boolean => {
    while (taken >= slots[now % SPAN]!.length) {
      if (near === 0) {
        const at = far.peek()
        if (at === undefined || at > until) return false
        // The timing wheel is empty, so jump to just before the earliest event in `far`.
        slots[now % SPAN] = []
        now = at - 1
      }
      if (now >= until) return false
      turn()
    }
    return now <= until
  }

  return {
    add(time, run) {
      const at = Math.max(now, Math.ceil(time))
      if (at < now + SPAN) put({ at, run })
      else far.add(at, run)
    },
    next(until) {
      if (!find(until)) return undefined
      const run = slots[now % SPAN]![taken]!
      taken += 1
      near -= 1
      return { at: now, run }
    },
  }
}
