import { type ChunkRef, type Digest, FleetError, type Millis, type NodeId } from '../../protocol/index.ts'
import type { ChunkReader, StoredImage } from '../../rollout/index.ts'
import { allowHeapGrowth } from '../base/heap-headroom.ts'
import { createPatches } from './patches/index.ts'
import type { RecentDownloads } from './recent-downloads.ts'
import type { ImageServer } from './server.ts'
import { ConcurrentDownloads } from './transfer/concurrent-downloads.ts'
import { download } from './transfer/download.ts'
import { createManifestFetcher } from './transfer/manifest-fetch.ts'
import { untilNeighbourHas } from './transfer/neighbours.ts'
import { createPacer } from './transfer/pacer.ts'
import { createSingleFlight } from './transfer/single-flight.ts'
import type { Traffic } from './transfer/traffic.ts'
import { createWriteWindow } from './transfer/write-window.ts'
import type { ImageFetcher, ImageFetchProgress, ImageIntake, ImagesInit } from './types.ts'

/** A partial fetch fails after this long without progress. */
const PART_STALL_MS = 30_000

interface FetcherParts {
  readonly intake: ImageIntake
  readonly server: ImageServer
  readonly traffic: Traffic
  readonly recent: RecentDownloads
}

export function createImageFetcher(
  init: ImagesInit,
  { intake, server, traffic, recent }: FetcherParts,
): ImageFetcher & { stop(): Promise<void> } {
  const { store, network, log } = init
  const { assertTrusted, admit } = intake
  const { offer } = server
  const pacer = createPacer(init.now)
  const writeWindow = createWriteWindow()
  const concurrent = new ConcurrentDownloads()
  const stopping = new AbortController()
  const { share, settled } = createSingleFlight<StoredImage, ImageFetchProgress>(stopping.signal)
  const learn = createManifestFetcher({ ...init, assertTrusted, admit })
  const patches = createPatches({ ...init, traffic, offer })

  const swarmOf = (image: StoredImage) => ({
    image,
    store,
    network,
    traffic,
    throttle: init.throttle.down,
    pacer,
    writeWindow,
    concurrent,
    providers: init.providers,
    isNear: init.isNear,
    isRemote: init.isRemote,
    now: init.now,
    random: init.random,
    log,
    isSeed: (peer: NodeId) => init.isSeed(peer, image.digest),
    downloaders: () => server.downloaders(image.digest),
    stored: (index: number, holds: (peer: NodeId) => boolean) => offer(image, index, holds),
  })

  const transfer = async (
    digest: Digest,
    isFollowed: boolean,
    onProgress: (progress: ImageFetchProgress) => void,
    signal: AbortSignal,
  ): Promise<StoredImage> => {
    allowHeapGrowth()
    const image = await learn(digest, signal)
    const reused = storedBytes(store, image.index)
    const rate = rateMeter(init.now)
    const reportProgress = (done: number, peers: number): void => {
      const speed = rate(done)
      onProgress({
        done,
        total: image.manifest.size,
        reused,
        rate: speed,
        etaSeconds: speed > 0 ? Math.ceil((image.manifest.size - done) / speed) : null,
        peers,
      })
    }
    await recent.during(image, async wakeReaders => {
      const progressed = ({ done, peers }: { done: number; peers: number }): void => {
        wakeReaders()
        reportProgress(done, peers)
      }
      reportProgress(reused, 0)
      const onStored = (): void => progressed({ done: storedBytes(store, image.index), peers: 1 })
      await patches.fetch({ image, signal, onStored })
      await download({ ...swarmOf(image), isFollowed, progressed }, signal)
    })
    reportProgress(image.manifest.size, 0)
    if (reused < image.manifest.size) init.onComplete?.(image, 'fetched')
    return image
  }

  /** Fetches some chunks of a known image, and fails after PART_STALL_MS without progress. */
  const fetchSome = async (
    image: StoredImage,
    what: string,
    wanted: (index: number) => boolean,
    signal: AbortSignal,
  ): Promise<void> => {
    await share(`${image.digest}/${what}`, signal, undefined, async (_, ended) => {
      const stalled = new AbortController()
      const timer = setTimeout(() => stalled.abort(), PART_STALL_MS)
      const either = AbortSignal.any([ended, stalled.signal])
      try {
        await init.during(image.digest, () =>
          download(
            { ...swarmOf(image), wanted, progressed: () => timer.refresh(), partCame: () => timer.refresh() },
            either,
          ),
        )
      } catch (error) {
        if (!stalled.signal.aborted) throw error
        const { name, version } = image.manifest
        throw new FleetError(
          'unavailable',
          `cannot fetch the missing chunks of image ${name}:${version}: no reachable member has sent any for ${PART_STALL_MS / 1000} s`,
          { cause: error },
        )
      } finally {
        clearTimeout(timer)
      }
      return image
    })
  }
  const isOffered = (image: Digest): boolean => init.providers(image).some(peer => peer !== network.self)
  const repair: ImageFetcher['repair'] = async (image, indexes, signal) => {
    const { name, version } = image.manifest
    if (!isOffered(image.digest))
      throw new FleetError('unavailable', `no other reachable member has image ${name}:${version}`)
    const some = new Set(indexes)
    await fetchSome(image, `of ${[...some].join(' ')}`, index => some.has(index), signal)
  }

  return {
    async fetch(digest, { signal, withAll = false, isFollowed = false, onProgress }) {
      if (withAll && store.image(digest) === undefined) await untilNeighbourHas(init, digest, signal)
      return share(digest, signal, onProgress, (report, ended) =>
        init.during(digest, () => transfer(digest, isFollowed, report, ended)),
      )
    },
    learn: (digest, signal, onPart) => learn(digest, AbortSignal.any([signal, stopping.signal]), onPart),
    fetchPart: (image, { from, to }, signal) =>
      fetchSome(image, `${from}-${to}`, index => index >= from && index < to, signal),
    repair,
    isOffered,
    async stop() {
      stopping.abort()
      await Promise.all([settled(), patches.stop()])
    },
  }
}

function storedBytes(store: ChunkReader, index: readonly ChunkRef[]): number {
  return index.reduce((sum, ref) => sum + (store.has(ref.digest) ? ref.length : 0), 0)
}

/** Returns a function that measures bytes per second over the last few seconds. */
function rateMeter(now: () => Millis): (done: number) => number {
  const WINDOW_MS = 3_000
  const samples: { at: number; done: number }[] = []
  return done => {
    const at = now()
    if (samples.length === 0 || at - samples.at(-1)!.at > 50) samples.push({ at, done })
    while (samples.length > 2 && at - samples[0]!.at > WINDOW_MS) samples.shift()
    const first = samples[0]!
    return at > first.at ? Math.round(((done - first.done) / (at - first.at)) * 1000) : 0
  }
}
