import type { VerifiedChunk } from '../../../rollout/index.ts'
import type { ChunkWindow } from './chunk-window.ts'
import { run } from './push-chunker.job.ts'

/** The thread outlives its work by this long, since a push is a series of requests. */
const LINGER_MS = 2_000
/** Windows per exchange. The thread is idle during one, and the store is idle while a large batch is cut. */
const BATCH_WINDOWS = 4

interface Task {
  readonly window: ChunkWindow
  resolve(chunks: VerifiedChunk[]): void
  reject(error: unknown): void
}

/** One thread that cuts and hashes for all uploads. It exists only while they bring data. */
export class ChunkerThread {
  /** In order. A task stays here while the thread works on it. */
  private readonly tasks: Task[] = []
  private running: Promise<void> | undefined
  private wake: (() => void) | undefined
  private readonly closing = new AbortController()

  constructor(private readonly onIdle: () => void) {}

  /** The chunks that end in `window`, which must not be touched meanwhile. Calls resolve in order. */
  chunksOf(window: ChunkWindow): Promise<VerifiedChunk[]> {
    return new Promise((resolve, reject) => {
      this.closing.signal.throwIfAborted()
      this.tasks.push({ window, resolve, reject })
      this.running ??= this.work()
      this.wake?.()
    })
  }

  async close(): Promise<void> {
    this.closing.abort()
    this.wake?.()
    await this.running
  }

  private async work(): Promise<void> {
    try {
      // A task may arrive while the thread is ending.
      while (this.tasks.length > 0) await run(undefined, { exchange: this.exchange }, this.closing.signal)
    } catch (error) {
      for (const { reject } of this.tasks.splice(0)) reject(error)
    }
    this.running = undefined
    this.onIdle()
  }

  private readonly exchange = async (done: VerifiedChunk[][]): Promise<ChunkWindow[]> => {
    for (const chunks of done) this.tasks.shift()!.resolve(chunks)
    if (this.tasks.length === 0 && !this.closing.signal.aborted) {
      let timer: NodeJS.Timeout | undefined
      await new Promise<void>(resolve => {
        this.wake = resolve
        timer = setTimeout(resolve, LINGER_MS)
      })
      clearTimeout(timer)
    }
    return this.tasks.slice(0, BATCH_WINDOWS).map(({ window }) => window)
  }
}
