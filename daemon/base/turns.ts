// Work that grows with the fleet is done in turns, between which the event loop serves the network and the timers.

import { setImmediate } from 'node:timers'
import { yieldIfBusy } from './round-budget.ts'

const TURN_MS = 4
/** Work that took this long is followed by a pause, so that what the caller does next is not added to it. */
const NEGLIGIBLE_MS = 2

/** A round of the event loop that has lasted this long gets no further turn. */
const BUSY_ROUND_MS = 12

/**
 * Calls `work` in the next round of the event loop, or in the one after if that is busy. Call it from an immediate, which
 * is the end of a round.
 */
function inNextRound(work: () => void): void {
  const since = performance.now()
  setImmediate(() => (performance.now() - since > BUSY_ROUND_MS ? setImmediate(work) : work()))
}

/** Resumes one caller in each round of the event loop, in order of arrival. */
class RoundQueue {
  readonly #waiting: (() => void)[] = []

  get isEmpty(): boolean {
    return this.#waiting.length === 0
  }

  wait(): Promise<void> {
    return new Promise(resolve => {
      if (this.#waiting.push(resolve) === 1) setImmediate(inNextRound, this.#resumeOne)
    })
  }

  readonly #resumeOne = (): void => {
    this.#waiting.shift()!()
    if (!this.isEmpty) inNextRound(this.#resumeOne)
  }
}

const tasks = new RoundQueue()

/** Resolves in a later round of the event loop. Each round resumes one caller, so their turns do not add up. */
export async function nextTurn(): Promise<void> {
  await tasks.wait()
  await yieldIfBusy()
}

/** Peers can queue thousands of pieces. In a queue of their own they delay neither tasks nor the answers to probes. */
const backlog = new RoundQueue()
let sharedTurnEnd: number | undefined

/** Does a small piece of work at once, unless others have used up this round of the event loop. Keeps their order. */
export function inTurn<T>(work: () => T): T | Promise<T> {
  if (sharedTurnEnd === undefined) {
    sharedTurnEnd = performance.now() + TURN_MS
    setImmediate(() => {
      sharedTurnEnd = undefined
    })
  }
  return backlog.isEmpty && performance.now() < sharedTurnEnd ? work() : backlog.wait().then(work)
}

/** `Array.map` in turns. A short list is mapped at once. */
export async function mapInTurns<T, U>(items: Iterable<T>, map: (item: T) => U): Promise<U[]> {
  const mapped: U[] = []
  let turnEnd = performance.now() + NEGLIGIBLE_MS
  let hasPaused = false
  for (const item of items) {
    mapped.push(map(item))
    if (performance.now() < turnEnd) continue
    await nextTurn()
    hasPaused = true
    turnEnd = performance.now() + TURN_MS
  }
  if (hasPaused) await nextTurn()
  return mapped
}

const FIRST_RUN = 256

/** `Array.toSorted` in turns. It sorts ever longer runs, which V8 only has to merge. */
export async function sortInTurns<T>(items: readonly T[], compare: (a: T, b: T) => number): Promise<T[]> {
  let sorted = items
  for (let length = FIRST_RUN; length < items.length; length *= 2) {
    const starts = Array.from({ length: Math.ceil(items.length / length) }, (_, run) => run * length)
    const runs = await mapInTurns(starts, start => sorted.slice(start, start + length).sort(compare))
    sorted = ([] as T[]).concat(...runs)
  }
  return sorted.toSorted(compare)
}
