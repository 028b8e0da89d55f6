import { setImmediate, setTimeout } from 'node:timers'
import { isTunedForLargeFleet } from './large-fleet.ts'

// Limits the work per event loop iteration (a round). In a large fleet many steps take 10 to 20 ms, and the event loop
// would otherwise run all ready steps before its next timer.

/** The time budget of one event loop iteration. Once it is spent, further steps wait for a later iteration. */
const BUDGET_MS = 5

let roundBegan: number | undefined
const waiting: (() => void)[] = []

function hasTimeLeft(): boolean {
  if (roundBegan === undefined) {
    roundBegan = performance.now()
    setTimeout(endRound)
  }
  return performance.now() - roundBegan < BUDGET_MS
}

function endRound(): void {
  roundBegan = undefined
  // Resume each waiter in its own setImmediate, so that its work counts against the budget before the next starts.
  for (const _ of waiting) setImmediate(() => waiting.length > 0 && hasTimeLeft() && waiting.shift()!())
}

const mayBegin = (): boolean => !isTunedForLargeFleet() || (waiting.length === 0 && hasTimeLeft())

/**
 * In a large fleet, waits for a later event loop iteration if this one has spent its time budget. Waiters resume in
 * FIFO order. Await this function before work that grows with the fleet or comes in bursts.
 */
export function yieldIfBusy(): Promise<void> | undefined {
  return mayBegin() ? undefined : new Promise(resolve => waiting.push(resolve))
}

/** `yieldIfBusy` with a callback. */
export function whenNotBusy(step: () => void): void {
  if (mayBegin()) step()
  else waiting.push(step)
}
