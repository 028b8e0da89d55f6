import { closeSync, fdatasync } from 'node:fs'

const MIN_BYTES = 1024 * 1024
/** Half of libuv's thread pool, which the daemon needs too. */
const MAX_FLUSHING = 2

/** Flushes large files while others are being written, so that the sync that seals a slot has little left to do. */
export class WriteBehind {
  readonly #flushing = new Set<Promise<void>>()
  #failure: Error | undefined

  /** Closes a file that is complete, now or later. */
  close(file: number, bytes: number): void {
    if (bytes < MIN_BYTES || this.#flushing.size >= MAX_FLUSHING) closeSync(file)
    else {
      const flush: Promise<void> = new Promise<Error | null>(resolve => fdatasync(file, resolve)).then(error => {
        this.#failure ??= error ?? undefined
        this.#flushing.delete(flush)
        closeSync(file)
      })
      this.#flushing.add(flush)
    }
  }

  /** Throws if a flush has failed. The kernel reports a write error only once. */
  async finish(): Promise<void> {
    await Promise.all(this.#flushing)
    if (this.#failure !== undefined) throw this.#failure
  }
}
