import { FleetError } from '../../../protocol/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'

/** Serializes a driver's steps, and refuses new steps once the driver stops. */
export interface StepQueues {
  readonly stopping: AbortSignal
  /** Serializes the steps that affect the running program. */
  inTurn<T>(signal: AbortSignal | undefined, step: () => Promise<T>): Promise<T>
  /** Queues staging work. The signal passed to `work` aborts when `signal` does or when the driver stops. */
  stage(signal: AbortSignal, work: (signal: AbortSignal) => Promise<void>): Promise<void>
  /** Aborts staging and rejects steps that have not started. Runs `last` once the work in progress has ended. */
  stop(last: () => Promise<void>): Promise<void>
}

export function createStepQueues(layer: string): StepQueues {
  const life = new AbortController()
  // Staging can take an hour, so it has a separate queue to avoid blocking a rollback.
  const staging = createSerialQueue()
  const steps = createSerialQueue()
  return {
    stopping: life.signal,
    inTurn: (signal, step) =>
      steps(async () => {
        if (life.signal.aborted) throw new FleetError('unavailable', `layer ${layer}: the daemon is stopping`)
        signal?.throwIfAborted()
        return step()
      }),
    stage: (signal, work) =>
      staging(async () => {
        const either = new AbortController()
        const abort = (): void => either.abort()
        const ends = [signal, life.signal]
        for (const end of ends) end.addEventListener('abort', abort, { once: true })
        try {
          for (const end of ends) end.throwIfAborted()
          await work(either.signal)
        } finally {
          for (const end of ends) end.removeEventListener('abort', abort)
        }
      }),
    async stop(last) {
      life.abort()
      await staging(async () => undefined)
      await steps(last)
    },
  }
}
