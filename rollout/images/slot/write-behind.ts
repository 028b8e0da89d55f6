import { closeSync, fdatasync } from 'node:fs'

const MIN_BYTES = 1024 * 1024
/** The maximum number of concurrent flushes. Leaves half of libuv's thread pool free for the rest of the daemon. */
const MAX_FLUSHING = 2

/** Flushes large files while others are being written, so that the sync that seals a slot has little left to do. */
export class WriteBehind {
  readonly #flushing = new Set<Promise<void>>()
  #failure: Error | undefined

  /** Closes a fully written file. A large file may be flushed in the background first. */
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

  /** Waits for all flushes. Throws the first flush error, which the kernel would not report again on a later sync. */
  async finish(): Promise<void> {
    await Promise.all(this.#flushing)
    if (this.#failure !== undefined) throw this.#failure
  }
}
