// The retry policy for registry requests. undici's own retries cannot be aborted while they wait, cannot renew a token
// or signed URL, and cannot resume from a server that ignores Range.
import { setTimeout as sleep } from 'node:timers/promises'
import { backoffMs, FleetError } from '../../../../protocol/index.ts'
import { span } from '../../../output/text.ts'

const MAX_RETRIES = 5
const RETRY_MS = { first: 500, last: Number.POSITIVE_INFINITY }
const MAX_RETRY_AFTER_MS = 60_000

interface Advice {
  /** The advice to show to the user if all retries fail. */
  readonly remedy: string
  readonly retryAfterMs?: number | undefined
  readonly maxRetries?: number | undefined
  readonly cause?: unknown
}

/** A temporary failure that is worth retrying. */
export class TransientError extends Error {
  constructor(
    message: string,
    readonly advice: Advice,
  ) {
    super(message, { cause: advice.cause })
  }
}

export const isTransientStatus = (status: number): boolean =>
  status === 408 || status === 429 || (status >= 500 && status !== 501 && status !== 505)

/** Reads Retry-After, which is a number of seconds or a date. */
export function retryAfterMs(header: string | undefined, now: number): number | undefined {
  if (header === undefined) return undefined
  const ms = /^\d+(\.\d+)?$/.test(header) ? Number(header) * 1000 : Date.parse(header) - now
  return Number.isFinite(ms) ? Math.max(0, ms) : undefined
}

/**
 * Returns the delay before the next attempt, or the error to throw if there should be none. `failures` counts the
 * failed attempts, and `random` (0 to 1) adds jitter.
 */
export function nextDelayMs(error: TransientError, failures: number, random: number): number | FleetError {
  const { remedy, retryAfterMs = 0, maxRetries = MAX_RETRIES } = error.advice
  const giveUp = (why: string): FleetError =>
    new FleetError('unavailable', `${error.message}, ${why}; ${remedy}`, { cause: error })
  if (retryAfterMs > MAX_RETRY_AFTER_MS)
    return giveUp(`and the server asks for a wait of ${span(retryAfterMs)} before a retry`)
  if (failures > maxRetries) return giveUp(`giving up after ${failures} attempts`)
  return Math.max(retryAfterMs, backoffMs(RETRY_MS, failures - 1) * (1 + random / 4))
}

export interface RetryOptions {
  readonly signal: AbortSignal
  onRetry(notice: string): void
}

/** Counts the failures of one operation. */
export class Retries {
  private failures = 0

  constructor(private readonly options: RetryOptions) {}

  /** Waits until the next attempt is due. Throws if the error is permanent or the retries are used up. */
  async after(error: unknown): Promise<void> {
    const { signal, onRetry } = this.options
    signal.throwIfAborted()
    if (!(error instanceof TransientError)) throw error
    const delayMs = nextDelayMs(error, ++this.failures, Math.random())
    if (typeof delayMs !== 'number') throw delayMs
    onRetry(`${error.message}; trying again in ${Math.round(delayMs / 1000)} s`)
    await sleep(delayMs, undefined, { signal })
  }

  reset(): void {
    this.failures = 0
  }
}

export async function retrying<T>(attempt: () => Promise<T>, options: RetryOptions): Promise<T> {
  const retries = new Retries(options)
  for (;;) {
    try {
      return await attempt()
    } catch (error) {
      await retries.after(error)
    }
  }
}
