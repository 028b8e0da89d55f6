import { type DataProgress, FleetError } from '../../protocol/index.ts'
import { exclusively } from '../base/serial-queue.ts'
import { pause, timeLimit } from '../base/time-limit.ts'

const POLL_MS = 50
/** How long a dump or a client may pass no data, since other work on the app waits meanwhile. */
const STALL_MS = 10 * 60_000

/** Lets one piece of work on an app's data be stopped and followed. */
export interface Operation {
  readonly signal: AbortSignal
  report(progress: DataProgress): void
}

/** Runs the work on each app's data in turn, and knows how far it is. */
export class Operations {
  private readonly running = new Map<AbortController, { readonly app: string; progress: DataProgress }>()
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
      this.running.set(stop, entry)
      try {
        return await work({
          signal: stop.signal,
          report(progress) {
            entry.progress = progress
            onProgress?.(progress)
          },
        })
      } finally {
        this.running.delete(stop)
        this.stopping.removeEventListener('abort', abort)
      }
    }
    const earlier = this.list().find(({ app }) => apps.includes(app))
    if (earlier !== undefined) onProgress?.({ step: `waiting for earlier work on the data (${earlier.progress.step})` })
    return this.own(apps.reduceRight((next, app) => () => exclusively(`${this.directory}/${app}`, next), begin)())
  }

  /** Waits for the work on these apps. If that takes longer than `ms`, it is stopped, or this throws `conflict`. */
  async untilFree(apps: readonly string[], ms: number, otherwise: 'stop it' | 'fail'): Promise<void> {
    const busy = () => [...this.running].filter(([, { app }]) => apps.includes(app))
    for (const limit = timeLimit(ms); busy().length > 0 && !limit.aborted;) await pause(POLL_MS, limit)
    for (const [stop, { app, progress }] of busy()) {
      if (otherwise === 'fail')
        throw new FleetError('conflict', `other work on the data of ${app} is under way (${progress.step})`)
      stop.abort(new FleetError('conflict', 'a forced deploy has stopped it'))
    }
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

/** Stops work that streams data if it reports no new count of bytes for long. `what` names the other end. */
export async function unlessStalled<T>(
  operation: Operation,
  what: string,
  work: (operation: Operation) => Promise<T>,
): Promise<T> {
  const stalled = new AbortController()
  const timer = setTimeout(
    () => stalled.abort(new FleetError('timeout', `${what} passed no data for 10 minutes`)),
    STALL_MS,
  )
  let bytes: number | undefined
  const report: Operation['report'] = progress => {
    if (progress.bytes !== bytes) timer.refresh()
    bytes = progress.bytes
    operation.report(progress)
  }
  return work({ signal: AbortSignal.any([operation.signal, stalled.signal]), report }).finally(() =>
    clearTimeout(timer),
  )
}
