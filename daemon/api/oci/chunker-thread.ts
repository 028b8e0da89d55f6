import type { VerifiedChunk } from '../../../rollout/index.ts'
import type { ChunkWindow } from './chunk-window.ts'
import { run } from './push-chunker.job.ts'

/** How long the idle thread waits for more work before exiting. The wait bridges the gaps between a push's requests. */
const LINGER_MS = 2_000
/**
 * The maximum number of upload buffers sent to the thread at once. Small batches leave the thread waiting for messages,
 * and large ones leave the store waiting for chunks.
 */
const BATCH_WINDOWS = 4

interface Task {
  readonly window: ChunkWindow
  resolve(chunks: VerifiedChunk[]): void
  reject(error: unknown): void
}

/** A worker thread that chunks and hashes the data of all uploads. It starts on demand and exits when idle. */
export class ChunkerThread {
  /** The task queue, oldest first. A task stays queued while the thread works on it. */
  private readonly tasks: Task[] = []
  private running: Promise<void> | undefined
  private wake: (() => void) | undefined
  private readonly closing = new AbortController()

  constructor(private readonly onIdle: () => void) {}

  /**
   * Resolves to the chunks that end in `window`. The caller must not touch the window's memory until the promise
   * settles. Concurrent calls resolve in call order.
   */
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
      // Restart the thread if a task arrived while it was exiting.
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
