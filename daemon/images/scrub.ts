import type { Logger } from 'pino'
import { type Digest, toFleetError } from '../../protocol/index.ts'
import type { ChunkReader, ImageCatalog, StoredImage, StoreMaintenance } from '../../rollout/index.ts'
import type { Database } from '../base/state/index.ts'

/** Time between two scrub passes. */
const PASS_INTERVAL_MS = 60_000
/** The number of bytes verified per pass. This adds up to 23 GiB a day, and costs about 30 ms of hashing a minute. */
const PASS_BYTES = 16 * 1024 * 1024
/** The maximum number of damaged chunks tracked for repair. `fleetctl image verify` finds any others. */
const MAX_DAMAGED = 4_096
const PREFIX = 'damaged/'

/** Scrubs the store in the background: finds corrupt chunks and fetches them again from peers. */
export interface Scrub {
  /** Reports that a chunk was found corrupt and removed. The scrubber then tries to fetch the chunk from a peer. */
  found(chunk: Digest): void
  stats(): {
    /** The number of chunks verified since the daemon started. */
    readonly read: number
    readonly damaged: number
    readonly repaired: number
    /** The number of damaged chunks that belong to stored images and have not been repaired yet. */
    readonly lacking: number
  }
  /** Runs one pass: verifies the next batch of chunks, then tries to repair the damaged ones. */
  next(): Promise<void>
  stop(): Promise<void>
}

export interface ScrubInit {
  readonly store: ChunkReader & Pick<ImageCatalog, 'images'> & Pick<StoreMaintenance, 'state'>
  /** Fetches these chunks of an image. Rejects if no peer supplies them. */
  readonly repair: (image: StoredImage, indexes: readonly number[], signal: AbortSignal) => Promise<void>
  /** Persists the list of unrepaired chunks across restarts. */
  readonly db: Pick<Database, 'put' | 'del' | 'list'>
  readonly log: Logger
  /**
   * The one-byte digest prefix (0 to 255) at which scrubbing starts. Varying it keeps a daemon that restarts often from
   * always checking the same chunks.
   */
  readonly start: number
  readonly every?: number
  readonly atATime?: number
}

/**
 * Creates the scrubber, which reads all chunks in a cycle, one digest prefix at a time. The store verifies each read
 * and deletes corrupt chunks so that they are not served. The scrubber logs those chunks and requests them from peers
 * until they are repaired.
 */
export async function createScrub(init: ScrubInit): Promise<Scrub> {
  const { store, db, log, every = PASS_INTERVAL_MS, atATime = PASS_BYTES } = init
  const stopping = new AbortController()
  const lacking = new Set((await db.list(PREFIX)).map(([chunk]) => chunk as Digest))
  let folder = init.start & 255
  let rest: Digest[] = []
  let read = 0
  let damaged = 0
  let repaired = 0
  let running: Promise<void> | undefined

  /** Queues the next batch of chunks to check: those whose digests start with 00, then 01, and so on in a cycle. */
  const fill = (): void => {
    const prefix = folder.toString(16).padStart(2, '0')
    folder = (folder + 1) & 255
    rest = [...store.state().chunks.keys()].filter(chunk => chunk.startsWith(prefix))
  }
  const found = (chunk: Digest): void => {
    if (lacking.has(chunk)) return
    damaged += 1
    const of = imagesWith(chunk).map(({ manifest }) => `${manifest.name}:${manifest.version}`)
    log.error(
      { event: 'chunk-damaged', chunk },
      `chunk ${chunk.slice(0, 12)} is corrupt on disk and is no longer served; ${of.length === 0 ? 'no image uses it' : `it belongs to ${of.join(', ')} and will be fetched again from peers`}`,
    )
    if (of.length === 0 || lacking.size >= MAX_DAMAGED) return
    lacking.add(chunk)
    db.put(PREFIX + chunk, new Uint8Array()).catch(logWriteFailure)
  }
  const logWriteFailure = (error: unknown): void =>
    log.warn({ err: error }, 'failed to save the list of corrupt chunks; the change will be lost on restart')
  const imagesWith = (chunk: Digest): StoredImage[] =>
    store.images().filter(({ index }) => index.some(ref => ref.digest === chunk))
  /** Stops tracking a damaged chunk that has been repaired, or that no image uses any more. */
  const untrack = async (chunk: Digest): Promise<void> => {
    if (!lacking.delete(chunk)) return
    if (store.has(chunk)) {
      repaired += 1
      log.info({ event: 'chunk-mended', chunk }, `repaired chunk ${chunk.slice(0, 12)} from a peer`)
    }
    await db.del(PREFIX + chunk).catch(logWriteFailure)
  }

  const readSome = async (): Promise<void> => {
    const sizes = store.state().chunks
    let left = atATime
    for (let folders = 0; left > 0 && folders <= 256;) {
      const chunk = rest.pop()
      if (chunk === undefined) {
        fill()
        folders += 1
        continue
      }
      left -= sizes.get(chunk)?.length ?? 0
      if (stopping.signal.aborted) return
      try {
        if ((await store.get(chunk)) !== undefined) read += 1
      } catch (error) {
        if (toFleetError(error).code !== 'corrupt') throw error
        read += 1
        found(chunk)
      }
    }
  }
  const repairAll = async (): Promise<void> => {
    /**
     * The images whose repair has been attempted in this pass. A failed attempt is slow, so each image gets only one,
     * which covers all of its missing chunks.
     */
    const asked = new Set<Digest>()
    // Find each damaged chunk's images in a single pass, since a failing disk may have lost thousands of chunks.
    const naming = new Map<Digest, Set<StoredImage>>([...lacking].map(chunk => [chunk, new Set()]))
    for (const image of store.images()) for (const { digest } of image.index) naming.get(digest)?.add(image)
    for (const [chunk, named] of naming) {
      const images = [...named]
      for (const image of images) {
        if (stopping.signal.aborted) return
        if (store.has(chunk)) break
        if (asked.has(image.digest)) continue
        asked.add(image.digest)
        const indexes = image.index.flatMap(({ digest }, at) => (lacking.has(digest) ? [at] : []))
        await init.repair(image, indexes, stopping.signal).catch(error => {
          log.debug({ chunk, reason: toFleetError(error).message }, 'failed to repair corrupt chunk; will retry')
        })
      }
      if (store.has(chunk) || images.length === 0) await untrack(chunk)
    }
  }
  const next = (): Promise<void> => {
    running ??= readSome()
      .then(repairAll)
      .catch(error => log.error({ err: error }, 'the background integrity check of the image store failed'))
      .finally(() => {
        running = undefined
      })
    return running
  }
  const timer = setInterval(() => void next(), every)

  return {
    found,
    stats() {
      // A download or `fleetctl image verify --repair` may have restored chunks since the last pass.
      for (const chunk of lacking) if (store.has(chunk)) void untrack(chunk)
      return { read, damaged, repaired, lacking: lacking.size }
    },
    next,
    async stop() {
      clearInterval(timer)
      stopping.abort()
      await running
    },
  }
}
