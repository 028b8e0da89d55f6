import { type ErrorCode, FleetError } from '../../../protocol/errors.ts'

/**
 * CPU-heavy work, exported as `run` by a file named `NAME.job.ts`. In the daemon's bundle it runs in a worker thread
 * (see build.mjs), and elsewhere it is a plain call. A job must work both ways.
 *
 * In a thread, the input, the result and all values passed through `daemon` are cloned. A Buffer arrives as a
 * Uint8Array. Cloning a typed array copies its whole underlying buffer, unless that is a SharedArrayBuffer.
 *
 * An abort ends the thread without running `finally` blocks, so the caller must clean up.
 */
export type Job = (input: unknown, daemon: DaemonCalls, signal: AbortSignal) => Promise<unknown>

/** The functions that a job can call on the main thread. */
export type DaemonCalls = Readonly<Record<string, (...args: unknown[]) => unknown>>

export interface JobStart {
  readonly input: unknown
  readonly calls: readonly string[]
}

/** An error sent between threads. `fields` carries its properties, because cloning keeps only the message and stack. */
interface SentError {
  readonly error: Error
  readonly fields: Record<string, unknown>
}

export type Outcome = { readonly value: unknown } | { readonly thrown: SentError }

export type FromJob =
  | { readonly type: 'call'; readonly id: number; readonly name: string; readonly args: unknown[] }
  | { readonly type: 'end'; readonly outcome: Outcome }

export interface ToJob {
  readonly id: number
  readonly outcome: Outcome
}

const ERROR_FIELDS = ['name', 'code', 'detail', 'errno', 'syscall', 'path']

export async function outcomeOf(work: () => unknown): Promise<Outcome> {
  try {
    return { value: await work() }
  } catch (thrown) {
    const source = thrown instanceof Error ? thrown : new Error(String(thrown))
    const error = Object.assign(new Error(source.message), { stack: source.stack })
    const present = ERROR_FIELDS.filter(field => field in source)
    return { thrown: { error, fields: Object.fromEntries(present.map(field => [field, Reflect.get(source, field)])) } }
  }
}

/** Returns the value, or throws the error with its class and code restored. */
export function unwrap(outcome: Outcome): unknown {
  if ('value' in outcome) return outcome.value
  const { error, fields } = outcome.thrown
  if (fields.name !== 'FleetError') throw Object.assign(error, fields)
  throw new FleetError(fields.code as ErrorCode, error.message, { detail: fields.detail as Record<string, unknown> })
}
