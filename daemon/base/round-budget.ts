import { setImmediate, setTimeout } from 'node:timers'
import { isTunedForLargeFleet } from './large-fleet.ts'

// In a large fleet many steps take 10 or 20 ms, and the event loop runs all that are ready before its next timer.

/** No further step begins in a round that has lasted this long. */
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
  // One immediate for each, so that a caller's work is done, and counted, before the next is resumed.
  for (const _ of waiting) setImmediate(() => waiting.length > 0 && hasTimeLeft() && waiting.shift()!())
}

const mayBegin = (): boolean => !isTunedForLargeFleet() || (waiting.length === 0 && hasTimeLeft())

/**
 * Await this before a step whose time grows with the fleet, or that comes in bursts. It waits, in order of arrival, only
 * in a large fleet and if such steps have used up this round of the event loop.
 */
export function yieldIfBusy(): Promise<void> | undefined {
  return mayBegin() ? undefined : new Promise(resolve => waiting.push(resolve))
}

/** `yieldIfBusy` with a callback. */
export function whenNotBusy(step: () => void): void {
  if (mayBegin()) step()
  else waiting.push(step)
}
