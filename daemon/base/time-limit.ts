/**
 * The abort reason that all timeouts share. A new error for each timeout would waste time capturing a stack trace,
 * usually after the work has already finished.
 */
const TIMED_OUT = new DOMException('The operation was aborted due to timeout', 'TimeoutError')

/**
 * A signal that aborts with a TimeoutError after `time` milliseconds, or when one of `others` aborts. Use it in place
 * of `AbortSignal.any([signal, AbortSignal.timeout(time)])`: Node.js 20 holds source signals weakly, so that timeout
 * can be garbage collected and never fire (nodejs/node#54614).
 */
export function timeLimit(time: number, ...others: readonly AbortSignal[]): AbortSignal {
  const late = new AbortController()
  // The timer's reference to the controller prevents the signal from being garbage collected.
  setTimeout(() => late.abort(TIMED_OUT), time).unref()
  return others.length === 0 ? late.signal : AbortSignal.any([late.signal, ...others])
}

/**
 * Runs `work` with a signal that aborts when `outer` does, or after `timeout` milliseconds. AbortSignal.any is not
 * used, because it leaves a reference on `outer`, which leaks memory if `outer` is reused every second for months.
 */
export async function withDeadline<T>(
  outer: AbortSignal,
  timeout: number,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const controller = new AbortController()
  const abort = (): void => controller.abort()
  const timer = setTimeout(abort, timeout)
  outer.addEventListener('abort', abort, { once: true })
  if (outer.aborted) abort()
  try {
    return await work(controller.signal)
  } finally {
    clearTimeout(timer)
    outer.removeEventListener('abort', abort)
  }
}

/** Resolves after `time` milliseconds, or when the signal is aborted. */
export function pause(time: number, signal: AbortSignal): Promise<void> {
  return new Promise(resolve => {
    if (signal.aborted) return resolve()
    const end = (): void => {
      clearTimeout(timer)
      signal.removeEventListener('abort', end)
      resolve()
    }
    const timer = setTimeout(end, time)
    signal.addEventListener('abort', end)
  })
}

/** The result of `work`, or undefined if the signal is aborted first. The work itself continues. */
export function unlessAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const giveUp = (): void => resolve(undefined)
    work.then(resolve, reject).finally(() => signal.removeEventListener('abort', giveUp))
    if (signal.aborted) giveUp()
    else signal.addEventListener('abort', giveUp, { once: true })
  })
}

/** Like `unlessAborted`, but rejects on abort: with the result of `failure`, or else with the signal's reason. */
export function untilAborted<T>(
  work: Promise<T>,
  signal: AbortSignal,
  failure = (): unknown => signal.reason,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const giveUp = (): void => reject(failure())
    work.then(resolve, reject).finally(() => signal.removeEventListener('abort', giveUp))
    if (signal.aborted) giveUp()
    else signal.addEventListener('abort', giveUp, { once: true })
  })
}

/** Adds a callback to `waiting` until it is called or the signal is aborted, and resolves then. */
export function untilCalled(waiting: Set<() => void>, signal: AbortSignal): Promise<void> {
  return new Promise(resolve => {
    if (signal.aborted) return resolve()
    const end = (): void => {
      waiting.delete(end)
      signal.removeEventListener('abort', end)
      resolve()
    }
    waiting.add(end)
    signal.addEventListener('abort', end)
  })
}
