import { CHUNK, POSITION_BYTES, UPLOAD_LIMITS } from '../../protocol/index.ts'

/** How long one request should take. Batches grow and shrink to match, so a slow link hits no server timeout. */
const TARGET_MS = 2_000
const MIN_BATCH_BYTES = CHUNK.target
const KEEP_ALIVE_MS = UPLOAD_LIMITS.idleMs / 10

/** Packs chunks into requests. One request is under way while the next is being filled. */
export class Batches {
  readonly #send: (batch: Uint8Array) => Promise<unknown>
  readonly #onSent: (bytes: number) => void
  #records: Buffer[] = []
  #filledBytes = 0
  #limitBytes: number = CHUNK.max
  #sentBytes = 0
  #sentAt = performance.now()
  #sending: Promise<void> = Promise.resolve()

  /** `onSent` gets the total size of the chunks that the daemon has stored. */
  constructor(send: (batch: Uint8Array) => Promise<unknown>, onSent: (bytes: number) => void) {
    this.#send = send
    this.#onSent = onSent
  }

  /** Copies the chunk. */
  async add(position: number, chunk: Uint8Array): Promise<void> {
    const record = Buffer.allocUnsafe(POSITION_BYTES + chunk.byteLength)
    record.writeUInt32BE(position)
    record.set(chunk, POSITION_BYTES)
    if (this.#filledBytes > 0 && this.#filledBytes + record.byteLength > this.#limitBytes) await this.#flush()
    this.#records.push(record)
    this.#filledBytes += record.byteLength
  }

  /** Keeps the upload from expiring while a long stretch of the content has nothing to send. */
  async keepAlive(): Promise<void> {
    if (performance.now() - this.#sentAt > KEEP_ALIVE_MS) await this.#flush()
  }

  async finish(): Promise<void> {
    if (this.#filledBytes > 0) await this.#flush()
    await this.#sending
  }

  async #flush(): Promise<void> {
    await this.#sending
    const batch = Buffer.concat(this.#records)
    const chunkBytes = batch.byteLength - this.#records.length * POSITION_BYTES
    this.#records = []
    this.#filledBytes = 0
    this.#sentAt = performance.now()
    this.#sending = this.#send(batch).then(() => this.#record(chunkBytes))
    // A failure surfaces at the next flush, or at the end.
    this.#sending.catch(() => undefined)
  }

  #record(bytes: number): void {
    const fitting = Math.min(4 * this.#limitBytes, (bytes * TARGET_MS) / Math.max(1, performance.now() - this.#sentAt))
    this.#limitBytes = Math.max(MIN_BATCH_BYTES, Math.min(UPLOAD_LIMITS.batchBytes, fitting))
    this.#sentBytes += bytes
    this.#onSent(this.#sentBytes)
  }
}
