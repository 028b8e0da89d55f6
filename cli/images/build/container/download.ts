import { brokeOff, type Response } from './http.ts'
import { Retries, type RetryOptions, TransientError } from './retry.ts'

/** The retry count is reset only after this fraction of the download has arrived, which bounds the total retries. */
const PROGRESS_SHARE = 0.01

export interface DownloadOptions extends RetryOptions {
  readonly size: number
  /** Requests the blob. The response status is 200; for a range request it may also be 206 or 416. */
  get(headers: Record<string, string>): Promise<Response>
  onBytes(count: number): void
}

/** Downloads an immutable blob, resuming after connection failures. The caller must verify the bytes. */
export class Download {
  /** Whether the bytes came from more than one response. */
  wasResumed = false
  private offset = 0
  private takesRanges = true

  constructor(private readonly options: DownloadOptions) {}

  async *bytes(): AsyncGenerator<Uint8Array> {
    const { size } = this.options
    const retries = new Retries(this.options)
    for (let checkpoint = 0; ;) {
      try {
        return yield* this.attempt()
      } catch (error) {
        if (this.offset > 0 && this.offset === size) return
        if (this.offset - checkpoint > size * PROGRESS_SHARE) {
          checkpoint = this.offset
          retries.reset()
        }
        await retries.after(error)
      }
    }
  }

  private async *attempt(): AsyncGenerator<Uint8Array> {
    const { get, size, onBytes } = this.options
    this.wasResumed = this.offset > 0
    const response = await get(this.wasResumed && this.takesRanges ? { range: `bytes=${this.offset}-` } : {})
    let position = this.startOf(response)
    for await (const piece of response.body) {
      // Skip bytes that were already received, because a server that ignores Range starts again from the beginning.
      const fresh = piece.subarray(Math.max(0, this.offset - position))
      position += piece.byteLength
      this.offset += fresh.byteLength
      onBytes(fresh.byteLength)
      if (fresh.byteLength > 0) yield fresh
    }
    const isWholeObject = response.status === 200 && response.header('content-length') !== undefined
    if (this.offset < size && !isWholeObject) throw brokeOff(response.url, 'it ended early')
  }

  private startOf(response: Response): number {
    if (response.status === 200) return 0
    const start = Number(/^bytes (\d+)-/.exec(response.header('content-range') ?? '')?.[1])
    if (response.status === 206 && start <= this.offset) return start
    response.discard()
    this.takesRanges = false
    throw new TransientError(`${response.url.host} did not resume the download at the requested offset`, {
      remedy: 'try again later',
    })
  }
}
