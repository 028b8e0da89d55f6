import { FleetError } from '../../../protocol/index.ts'
import { untilAborted } from '../../base/time-limit.ts'

/**
 * Runs a task once on behalf of all concurrent callers. The task keeps running while at least one caller is waiting.
 */
export interface SingleFlight<Result, Progress> {
  /**
   * Joins or starts the task with key `what`. Rejects with `timeout` when the caller's signal is aborted. The task is
   * aborted when its last caller leaves.
   */
  share(
    what: string,
    signal: AbortSignal,
    onProgress: ((progress: Progress) => void) | undefined,
    begin: (tell: (progress: Progress) => void, signal: AbortSignal) => Promise<Result>,
  ): Promise<Result>
  /** Resolves once the running tasks have ended. */
  settled(): Promise<void>
}

interface Flight<Result, Progress> {
  readonly promise: Promise<Result>
  readonly abort: AbortController
  readonly listeners: Set<(progress: Progress) => void>
  users: number
}

/** Creates a `SingleFlight`. Aborting `stopping` aborts all its tasks. */
export function createSingleFlight<Result, Progress>(stopping: AbortSignal): SingleFlight<Result, Progress> {
  const inFlight = new Map<string, Flight<Result, Progress>>()
  return {
    share(what, signal, onProgress, begin) {
      let running = inFlight.get(what)
      if (running === undefined) {
        const abort = new AbortController()
        const listeners: Flight<Result, Progress>['listeners'] = new Set()
        const tell = (progress: Progress): void => {
          for (const listener of listeners) listener(progress)
        }
        const promise = begin(tell, AbortSignal.any([abort.signal, stopping])).finally(() => {
          if (inFlight.get(what)?.promise === promise) inFlight.delete(what)
        })
        promise.catch(() => undefined) // each caller handles the rejection
        running = { promise, abort, listeners, users: 0 }
        inFlight.set(what, running)
      }
      const mine = running
      mine.users += 1
      if (onProgress !== undefined) mine.listeners.add(onProgress)
      return untilAborted(mine.promise, signal, cancelled).finally(() => {
        mine.users -= 1
        if (onProgress !== undefined) mine.listeners.delete(onProgress)
        if (mine.users > 0) return
        mine.abort.abort()
        if (inFlight.get(what) === mine) inFlight.delete(what)
      })
    },
    async settled() {
      await Promise.allSettled([...inFlight.values()].map(({ promise }) => promise))
    },
  }
}

const cancelled = (): FleetError => new FleetError('timeout', 'image fetch cancelled; downloaded chunks are kept')
