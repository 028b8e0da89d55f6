import { setImmediate as nextTurn } from 'node:timers/promises'
import { CHUNK, type ChunkRef, encodeIndex, POSITION_BYTES } from '../../../protocol/index.ts'
import type { ApiClient } from '../../connection/client.ts'
import { Batches } from './batches.ts'

/**
 * The minimum number of bytes to be read for an early upload, which sends chunks while the source is still being read.
 * For less data, the extra requests cost more time than they save.
 */
export const MIN_EARLY_BYTES = 8 * 1024 * 1024
/** An `EarlyUpload` gives up once it has spent this much more time waiting for the daemon than reading the source. */
const PATIENCE_MS = 1_000

const ignore = (): void => undefined

/**
 * Uploads chunks while their tree is still being read, so that the real upload can skip them. This is only an
 * optimization, and never fails. The deploy may yet turn out to be refused or unnecessary, so the early upload gives up
 * on slow links and never makes the daemon evict an image.
 */
export class EarlyUpload {
  readonly #client: ApiClient
  readonly #treeBytes: number
  readonly #batches = new Batches(batch => this.#send(batch), ignore)
  readonly #index: ChunkRef[] = []
  #opened: Promise<{ id: string }> | undefined
  /**
   * The latest request that sends part of the chunk index. Each request waits for the previous one, because the parts
   * must arrive in order.
   */
  #lastListed: Promise<unknown> = Promise.resolve()
  #beganAt: number | undefined
  #waitedMs = 0
  #hasStopped = false
  /** How many chunks the daemon lacked and has now stored. */
  newChunks = 0

  constructor(client: ApiClient, treeBytes: number) {
    this.#client = client
    this.#treeBytes = treeBytes
  }

  /** Queues a chunk for upload. The caller may reuse `bytes` once the promise resolves. */
  async add(ref: ChunkRef, bytes: Uint8Array): Promise<void> {
    if (this.#hasStopped) return
    const addedAt = performance.now()
    this.#beganAt ??= addedAt
    try {
      await this.#batches.add(this.#index.push(ref) - 1, ref.length, into => into.set(bytes))
    } catch {
      this.#hasStopped = true
    }
    this.#waitedMs += performance.now() - addedAt
    const workedMs = performance.now() - this.#beganAt - this.#waitedMs
    if (this.#waitedMs > workedMs + PATIENCE_MS) this.#hasStopped = true
    // Yield to the event loop, because the socket only sends a small amount of data per turn.
    await nextTurn()
  }

  /**
   * Waits for requests in flight and ends the upload. The daemon keeps the chunks until its next garbage collection.
   */
  async close(): Promise<void> {
    await this.#batches.settled()
    await this.#opened?.then(params => this.#client.call('POST /v1/uploads/:id/cancel', { params })).catch(ignore)
  }

  async #send(batch: Uint8Array): Promise<void> {
    const client = this.#client
    // Opening an upload needs a chunk count, which is not known yet, so pass twice the expected number.
    const chunks = Math.ceil((2 * this.#treeBytes) / CHUNK.target)
    this.#opened ??= client.call('POST /v1/uploads/open', { body: { chunks, spareBytes: this.#treeBytes } })
    const opened = this.#opened
    const records = recordsOf(batch, this.#index)
    const index = encodeIndex(records.map(({ ref }) => ref))
    const listed = Promise.all([opened, this.#lastListed]).then(([params]) =>
      client.stream('POST /v1/uploads/:id/index', { params, body: index }, ignore),
    )
    this.#lastListed = listed
    const missing = new Set((await listed).missing)
    let filled = 0
    for (const [at, { start, end }] of records.entries()) {
      if (!missing.has(at)) continue
      if (filled < start) batch.copyWithin(filled, start, end)
      filled += end - start
    }
    if (filled > 0)
      await client.stream(
        'POST /v1/uploads/:id/chunks',
        { params: await opened, body: batch.subarray(0, filled) },
        ignore,
      )
    this.newChunks += missing.size
  }
}

/** The byte range of one chunk within a batch, including the prefix that holds its index position. */
interface BatchRecord {
  readonly ref: ChunkRef
  readonly start: number
  readonly end: number
}

function recordsOf(batch: Uint8Array, index: readonly ChunkRef[]): BatchRecord[] {
  const view = new DataView(batch.buffer, batch.byteOffset, batch.byteLength)
  const records: BatchRecord[] = []
  for (let start = 0; start < batch.byteLength; start = records.at(-1)!.end) {
    const ref = index[view.getUint32(start)]!
    records.push({ ref, start, end: start + POSITION_BYTES + ref.length })
  }
  return records
}
