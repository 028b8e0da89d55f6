import type { Digest } from '../../protocol/index.ts'
import { Arrivals, type ChunkReader, type StoredImage } from '../../rollout/index.ts'

/** Long enough for the plan that follows a spare copy. */
const REMEMBER_MS = 60_000

/** The downloads that are running or have just ended, for the unpacking of their images. */
export class RecentDownloads {
  readonly #store: Pick<ChunkReader, 'has'>
  readonly #arrivals = new Map<Digest, Arrivals>()

  constructor(store: Pick<ChunkReader, 'has'>) {
    this.#store = store
  }

  of(image: Digest): Arrivals | undefined {
    return this.#arrivals.get(image)
  }

  /** Runs a download, which calls `progressed` whenever it has stored more chunks. */
  async during(image: StoredImage, download: (progressed: () => void) => Promise<void>): Promise<void> {
    const { digest } = image
    const arrivals = new Arrivals(this.#store, image)
    // Fetching a complete image must not displace the download that has brought it.
    if (arrivals.missingBytes() > 0) this.#arrivals.set(digest, arrivals)
    try {
      await download(() => arrivals.progressed())
    } finally {
      arrivals.end()
      if (this.of(digest) === arrivals)
        setTimeout(() => this.of(digest) === arrivals && this.#arrivals.delete(digest), REMEMBER_MS).unref()
    }
  }
}
