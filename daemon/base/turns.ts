// Work that grows with the fleet is split into short time slices ("turns"), so that I/O and timers run in between.

import { setImmediate } from 'node:timers'
import { yieldIfBusy } from './round-budget.ts'

const TURN_MS = 4
/** How long `mapInTurns` runs before it first yields. A call that takes longer also yields just before returning. */
const NEGLIGIBLE_MS = 2

/** If an event loop iteration has already taken this long, queued work waits for the next iteration. */
const BUSY_ROUND_MS = 12

/**
 * Calls `work` in the next event loop iteration, or in the one after if the next is busy. This function must be called
 * from a setImmediate callback, i.e. at the end of an iteration.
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

/** Yields to the event loop. Only one waiting caller is resumed per iteration, which keeps each iteration short. */
export async function nextTurn(): Promise<void> {
  await tasks.wait()
  await yieldIfBusy()
}

/**
 * The queue for `inTurn`. It is separate from the queue for `nextTurn`, so that thousands of work items from peers
 * delay neither `nextTurn` callers nor probe responses.
 */
const backlog = new RoundQueue()
let sharedTurnEnd: number | undefined

/** Runs a small piece of work now, or queues it in FIFO order if this event loop iteration's time slice is used up. */
export function inTurn<T>(work: () => T): T | Promise<T> {
  if (sharedTurnEnd === undefined) {
    sharedTurnEnd = performance.now() + TURN_MS
    setImmediate(() => {
      sharedTurnEnd = undefined
    })
  }
  return backlog.isEmpty && performance.now() < sharedTurnEnd ? work() : backlog.wait().then(work)
}

/** Like `Array.map`, but yields to the event loop every few milliseconds. A short list is mapped without yielding. */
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

/**
 * Like `Array.toSorted`, but yields to the event loop. It sorts slices whose length doubles with each pass. After the
 * first pass, each slice consists of two sorted halves, which V8 merges quickly.
 */
export async function sortInTurns<T>(items: readonly T[], compare: (a: T, b: T) => number): Promise<T[]> {
  let sorted = items
  for (let length = FIRST_RUN; length < items.length; length *= 2) {
    const starts = Array.from({ length: Math.ceil(items.length / length) }, (_, run) => run * length)
    const runs = await mapInTurns(starts, start => sorted.slice(start, start + length).sort(compare))
    sorted = ([] as T[]).concat(...runs)
  }
  return sorted.toSorted(compare)
}
