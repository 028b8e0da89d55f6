import { CHUNK, POSITION_BYTES, UPLOAD_LIMITS } from '../../../protocol/index.ts'

/**
 * The target duration of one upload request. Batches are sized to take about this long, so that requests over a slow
 * link do not hit the server's timeout.
 */
const TARGET_MS = 2_000
const MIN_BATCH_BYTES = CHUNK.target
const KEEP_ALIVE_MS = UPLOAD_LIMITS.idleMs / 10
/** The maximum number of concurrent requests. With several, the daemon can receive, write and sync in parallel. */
const MAX_IN_FLIGHT = 3

/** Batches chunks into upload requests. Several requests can be in flight while the next batch is filled. */
export class Batches {
  readonly #send: (batch: Uint8Array) => Promise<unknown>
  readonly #onSent: (bytes: number) => void
  /** The requests in flight, oldest first. Each resolves to its buffer, so that the buffer can be reused. */
  readonly #sending: Promise<Buffer>[] = []
  #memory: Buffer = Buffer.allocUnsafeSlow(UPLOAD_LIMITS.batchBytes)
  #filledBytes = 0
  #chunkBytes = 0
  #limitBytes: number = CHUNK.max
  #sentBytes = 0
  #sentAt = performance.now()

  /** `onSent` gets the total size of the chunks that the daemon has stored. */
  constructor(send: (batch: Uint8Array) => Promise<unknown>, onSent: (bytes: number) => void) {
    this.#send = send
    this.#onSent = onSent
  }

  /**
   * Queues a chunk. `position` is its number in the image's chunk index, and `fill` copies its bytes into the batch.
   */
  async add(position: number, length: number, fill: (into: Uint8Array) => void): Promise<void> {
    if (this.#filledBytes > 0 && this.#filledBytes + POSITION_BYTES + length > this.#limitBytes) await this.#flush()
    const start = this.#memory.writeUInt32BE(position, this.#filledBytes)
    fill(this.#memory.subarray(start, start + length))
    this.#filledBytes = start + length
    this.#chunkBytes += length
  }

  /** Sends a request if none was sent recently, so that the upload does not expire while many chunks are skipped. */
  async keepAlive(): Promise<void> {
    if (performance.now() - this.#sentAt > KEEP_ALIVE_MS) await this.#flush()
  }

  async finish(): Promise<void> {
    if (this.#filledBytes > 0) await this.#flush()
    await Promise.all(this.#sending)
  }

  /** Waits for the requests in flight, ignoring failures. Does not send the partly filled batch. */
  async settled(): Promise<void> {
    await Promise.allSettled(this.#sending)
  }

  async #flush(): Promise<void> {
    const [memory, chunkBytes, sentAt] = [this.#memory, this.#chunkBytes, performance.now()]
    const sending = this.#send(memory.subarray(0, this.#filledBytes)).then(() => {
      this.#record(chunkBytes, performance.now() - sentAt)
      return memory
    })
    // Prevent an unhandled rejection. A later flush or `finish` throws the error.
    sending.catch(() => undefined)
    this.#sending.push(sending)
    this.#filledBytes = 0
    this.#chunkBytes = 0
    this.#sentAt = sentAt
    this.#memory =
      this.#sending.length < MAX_IN_FLIGHT
        ? Buffer.allocUnsafeSlow(UPLOAD_LIMITS.batchBytes)
        : await this.#sending.shift()!
  }

  #record(bytes: number, tookMs: number): void {
    const fitting = Math.min(4 * this.#limitBytes, (bytes * TARGET_MS) / Math.max(1, tookMs))
    this.#limitBytes = Math.max(MIN_BATCH_BYTES, Math.min(UPLOAD_LIMITS.batchBytes, fitting))
    this.#sentBytes += bytes
    this.#onSent(this.#sentBytes)
  }
}
