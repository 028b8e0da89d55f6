/** Runs a state machine's asynchronous effects, and feeds their results back into the machine. */
export interface EffectRunner<Input> {
  readonly signal: AbortSignal
  spawn(effect: () => Promise<Input | undefined>): void
  /** Aborts the signal, and waits for the effects that are running. */
  stop(): Promise<void>
}

export function createEffectRunner<Input>(
  onResult: (input: Input) => void,
  onError: (error: unknown) => void,
): EffectRunner<Input> {
  const stopping = new AbortController()
  const running = new Set<Promise<void>>()
  return {
    signal: stopping.signal,
    spawn(effect) {
      const task = effect()
        .then(
          result => (result === undefined ? undefined : onResult(result)),
          error => (stopping.signal.aborted ? undefined : onError(error)),
        )
        .finally(() => running.delete(task))
      running.add(task)
    },
    async stop() {
      stopping.abort()
      await Promise.allSettled(running)
    },
  }
}
