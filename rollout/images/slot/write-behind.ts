import { spawn } from 'node:child_process'

const STEP_BYTES = 48 * 1024 * 1024

/** Starts to flush a file system while more is being written to it, so that the sync that counts has little left. */
export class WriteBehind {
  #pendingBytes = 0
  #flushing: Promise<void> | undefined

  constructor(private readonly directory: string) {}

  wrote(bytes: number): void {
    this.#pendingBytes += bytes
    if (this.#pendingBytes < STEP_BYTES || this.#flushing !== undefined) return
    this.#pendingBytes = 0
    this.#flushing = new Promise<void>(resolve => {
      // A failure is of no consequence here: sealing syncs again, and reports it.
      const end = (): void => resolve()
      spawn('sync', ['-f', this.directory], { stdio: 'ignore' }).on('error', end).on('close', end)
    }).finally(() => {
      this.#flushing = undefined
    })
  }

  async finish(): Promise<void> {
    await this.#flushing
  }
}
