import type { DataProgress } from '../../protocol/index.ts'
import { exclusively } from '../base/serial-queue.ts'

/** Lets one piece of work on an app's data be stopped and followed. */
export interface Operation {
  readonly signal: AbortSignal
  report(progress: DataProgress): void
}

/** Runs the work on each app's data in turn, and knows how far it is. */
export class Operations {
  private readonly running = new Map<object, { readonly app: string; progress: DataProgress }>()
  private readonly pending = new Set<Promise<unknown>>()

  constructor(
    private readonly directory: string,
    private readonly stopping: AbortSignal,
  ) {}

  /** `apps` must be sorted, so that two callers cannot wait for each other. The first is listed as busy. */
  run<T>(
    apps: readonly string[],
    work: (operation: Operation) => Promise<T>,
    onProgress?: (progress: DataProgress) => void,
  ): Promise<T> {
    const begin = async (): Promise<T> => {
      this.stopping.throwIfAborted()
      const entry = { app: apps[0]!, progress: { step: 'starting' } }
      const stop = new AbortController()
      const abort = (): void => stop.abort(this.stopping.reason)
      this.stopping.addEventListener('abort', abort)
      this.running.set(entry, entry)
      try {
        return await work({
          signal: stop.signal,
          report(progress) {
            entry.progress = progress
            onProgress?.(progress)
          },
        })
      } finally {
        this.running.delete(entry)
        this.stopping.removeEventListener('abort', abort)
      }
    }
    const earlier = this.list().find(({ app }) => apps.includes(app))
    if (earlier !== undefined) onProgress?.({ step: `waiting for earlier work on the data (${earlier.progress.step})` })
    return this.own(apps.reduceRight((next, app) => () => exclusively(`${this.directory}/${app}`, next), begin)())
  }

  /** Makes `idle` wait for some work. */
  own<T>(work: Promise<T>): Promise<T> {
    const ended: Promise<unknown> = work.catch(() => undefined).finally(() => this.pending.delete(ended))
    this.pending.add(ended)
    return work
  }

  list(): { readonly app: string; readonly progress: DataProgress }[] {
    return [...this.running.values()]
  }

  async idle(): Promise<void> {
    while (this.pending.size > 0) await Promise.all(this.pending)
  }
}
