import { Worker } from 'node:worker_threads'
import { favourSpeed } from '../v8-flags.ts'
import {
  type DaemonCalls,
  type FromJob,
  type Job,
  type JobStart,
  type Outcome,
  outcomeOf,
  type ToJob,
  unwrap,
} from './messages.ts'

/**
 * Returns a function that runs the job in `bundle`. Each run uses a new thread, so that an idle daemon holds no memory
 * for the job. The promise settles only after the thread has exited and its calls to the daemon have finished.
 */
export const inThread =
  (bundle: URL): Job =>
  (input, daemon, signal) => {
    const done = favourSpeed()
    return runThread(bundle, input, daemon, signal).finally(done)
  }

async function runThread(bundle: URL, input: unknown, daemon: DaemonCalls, signal: AbortSignal): Promise<unknown> {
  signal.throwIfAborted()
  const thread = new Worker(bundle, { workerData: { input, calls: Object.keys(daemon) } satisfies JobStart })
  const calls = new Set<Promise<void>>()
  let ending: Outcome | undefined
  let failure: unknown
  const stop = (): void => void thread.terminate()
  const fail = (error: unknown): void => {
    failure ??= error
    stop()
  }
  thread.on('error', fail).on('message', (message: FromJob) => {
    if (message.type === 'end') {
      ending = message.outcome
      return stop()
    }
    const call: Promise<void> = outcomeOf(() => daemon[message.name]!(...message.args))
      .then(outcome => thread.postMessage({ id: message.id, outcome } satisfies ToJob))
      .catch(fail)
      .finally(() => calls.delete(call))
    calls.add(call)
  })
  signal.addEventListener('abort', stop)
  await new Promise(resolve => thread.once('exit', resolve))
  signal.removeEventListener('abort', stop)
  await Promise.all(calls)
  if (ending !== undefined) return unwrap(ending)
  signal.throwIfAborted()
  throw failure ?? new Error(`internal error: the worker thread for ${bundle.pathname} ended without a result`)
}
