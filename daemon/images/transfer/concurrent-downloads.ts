import type { Digest } from '../../../protocol/index.ts'

/** The state that a download shares with the other downloads on this node. */
export interface RunningDownload {
  /** The chunks that the download still needs, each with its positions in the image. */
  readonly lacking: ReadonlyMap<Digest, readonly number[]>
  /** Whether the download has a request pending for the chunk at this position. */
  isAsked(index: number): boolean
  /** Called when any download has stored a chunk. */
  arrived(chunk: Digest): void
  /** Called when data arrives for this download, or for another download that has requested a chunk in `lacking`. */
  readonly partCame: (() => void) | undefined
}

/**
 * Prevents a node's downloads from requesting the same chunk twice, even for different images. A chunk is reserved only
 * while its request is in flight, so a download is never blocked by another that is larger or has no provider.
 */
export class ConcurrentDownloads {
  private readonly running = new Set<RunningDownload>()

  get count(): number {
    return this.running.size
  }

  /** Registers a download, and returns a function that unregisters it. */
  add(download: RunningDownload): () => void {
    this.running.add(download)
    return () => void this.running.delete(download)
  }

  isRequested(chunk: Digest): boolean {
    for (const download of this.running) if (hasRequested(download, chunk)) return true
    return false
  }

  stored(chunk: Digest): void {
    for (const download of this.running) download.arrived(chunk)
  }

  /**
   * Reports that part of a chunk has arrived for the download `to`. Also notifies the downloads that are waiting for
   * chunks requested by `to`, so that none of them counts as stalled on a slow link.
   */
  partCame(to: RunningDownload): void {
    for (const download of this.running)
      if (download.partCame !== undefined && (download === to || waitsFor(download, to))) download.partCame()
  }
}

const hasRequested = ({ lacking, isAsked }: RunningDownload, chunk: Digest): boolean =>
  lacking.get(chunk)?.some(isAsked) === true

function waitsFor(download: RunningDownload, other: RunningDownload): boolean {
  for (const chunk of download.lacking.keys()) if (hasRequested(other, chunk)) return true
  return false
}
