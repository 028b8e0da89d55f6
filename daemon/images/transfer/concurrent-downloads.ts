import type { Digest } from '../../../protocol/index.ts'

/** What one download shows to the others on its node. */
export interface RunningDownload {
  /** The chunks that it still needs, each with its positions in the image. */
  readonly lacking: ReadonlyMap<Digest, readonly number[]>
  /** Whether it has a request pending for the chunk at this position. */
  isAsked(index: number): boolean
  /** Called when any download has stored a chunk. */
  arrived(chunk: Digest): void
  /** Called when data is arriving for a download that has requested one of the chunks in `lacking`. */
  readonly partCame: (() => void) | undefined
}

/**
 * Keeps a node's downloads from requesting the same chunk, whichever images they are for. Only a pending request
 * reserves a chunk, so a small download does not wait for a large one, nor any for one that has no provider.
 */
export class ConcurrentDownloads {
  private readonly running = new Set<RunningDownload>()

  get count(): number {
    return this.running.size
  }

  /** Returns the function that removes the download. */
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

  /** On a slow link a chunk takes long, and a download that waits for another's request must not count as stalled. */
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
