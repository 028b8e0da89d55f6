import { pause } from '../base/time-limit.ts'
import { ANSWER_WITHIN_MS } from './repositories/wire.ts'

/** How long a result waits for an asker that was between two requests when the work ended. */
const KEEP_MS = 10_000

/** Work that another host asks for again and again, until it gets the result. */
export class LongRequests<T> {
  private readonly running = new Map<string, Promise<T>>()

  /** Starts the work unless it is under way. Resolves to undefined if it does not end soon. */
  async join(key: string, work: () => Promise<T>): Promise<T | undefined> {
    const result = this.running.get(key) ?? this.start(key, work())
    const answered = new AbortController()
    const late = pause(ANSWER_WITHIN_MS, answered.signal).then(() => undefined)
    try {
      return await Promise.race([result.finally(() => answered.signal.aborted || this.forget(key, result)), late])
    } finally {
      answered.abort()
    }
  }

  private start(key: string, result: Promise<T>): Promise<T> {
    this.running.set(key, result)
    const forgetLater = (): void => void setTimeout(() => this.forget(key, result), KEEP_MS).unref()
    result.then(forgetLater, forgetLater)
    return result
  }

  private forget(key: string, result: Promise<T>): void {
    if (this.running.get(key) === result) this.running.delete(key)
  }
}
