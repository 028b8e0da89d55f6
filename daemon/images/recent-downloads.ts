import type { Digest } from '../../protocol/index.ts'
import { Arrivals, type ChunkReader, type StoredImage } from '../../rollout/index.ts'

/** How long a finished download is remembered: long enough for a rollout to start after its image was copied here. */
const REMEMBER_MS = 60_000

/** Tracks running and recently finished downloads, so that unpacking an image can follow its chunks as they arrive. */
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
    // If the image is already complete, keep the record of the earlier download that fetched it.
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
