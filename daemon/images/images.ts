import type { Logger } from 'pino'
import {
  type ChunkRef,
  type Digest,
  FleetError,
  type Millis,
  type NodeId,
  openManifest,
  type Random,
  sha256,
  toFleetError,
} from '../../protocol/index.ts'
import {
  type BuildRequest,
  type BuiltImage,
  buildImage,
  bytesOnDisk,
  type ChunkReader,
  type ChunkWriter,
  createSuperSeeder,
  type Donor,
  type ImageCatalog,
  imageNotFound,
  type StoredImage,
  unpackImage,
} from '../../rollout/index.ts'
import { allowHeapGrowth } from '../base/heap-headroom.ts'
import type { Network } from '../network/index.ts'
import { createPatches } from './patches/index.ts'
import type { Retention } from './retention.ts'
import { ConcurrentDownloads } from './transfer/concurrent-downloads.ts'
import { download } from './transfer/download.ts'
import { createManifestFetcher, type FetchManifest } from './transfer/manifest-fetch.ts'
import { describeImage } from './transfer/manifest-serve.ts'
import { untilNeighbourHas } from './transfer/neighbours.ts'
import { createPacer } from './transfer/pacer.ts'
import { createReceivedHints } from './transfer/received-delta-hints.ts'
import { createSingleFlight } from './transfer/single-flight.ts'
import type { Throttle } from './transfer/throttle.ts'
import { createTraffic, type PeerTraffic } from './transfer/traffic.ts'
import { type PeerUpload, serve } from './transfer/upload.ts'
import { SERVICE } from './transfer/wire.ts'
import { createWriteWindow } from './transfer/write-window.ts'

/** A partial fetch fails after this long without progress. */
const PART_STALL_MS = 30_000

export interface ImageFetchProgress {
  /** Bytes that are verified and on disk. */
  readonly done: number
  readonly total: number
  /** Bytes that were already on this host. */
  readonly reused: number
  /** Bytes per second, averaged over the last few seconds. */
  readonly rate: number
  readonly etaSeconds: number | null
  readonly peers: number
}

/** Adds images from local sources: builds, uploads and bundles. */
export interface ImageIntake {
  build(
    request: BuildRequest,
    options: { signal: AbortSignal; onProgress?: (bytes: number) => void },
  ): Promise<BuiltImage>
  /** Adds an unsigned image whose chunks are all in the store. */
  add(manifest: Uint8Array, index: Uint8Array): Promise<StoredImage>
  endorse(image: Digest, endorsement: Uint8Array): Promise<void>
  /** Throws `unauthorized` unless a publisher has signed the image or it was pushed to a registry of this fleet. */
  assertTrusted(image: Digest, endorsement: Uint8Array, title: string): void
  /** Adds an image's metadata ahead of its chunks. Throws `unauthorized` as `assertTrusted` does, and `corrupt`. */
  admit(
    image: Digest,
    parts: { readonly manifest: Uint8Array; readonly index: Uint8Array; readonly endorsement: Uint8Array },
  ): Promise<StoredImage>
  /** Announces a chunk that was stored from a local source to the peers that are downloading its image. */
  offer(image: StoredImage, index: number): void
  /** Reports that a bundle import has completed an image. */
  imported(image: StoredImage): void
}

/** Looks up images without using the network. */
export interface ImageLookup {
  list(): readonly StoredImage[]
  get(image: Digest): StoredImage | undefined
  /** Finds a local image by `name:version` or by a unique digest prefix. Throws `not-found` or `conflict`. */
  resolve(reference: string): StoredImage
  /** The image that was last pushed to any member's registry as `REPOSITORY:TAG`. It need not be on this host. */
  tagged(reference: string): Digest | undefined
  /** How many of an image's chunks are stored here. */
  heldChunks(image: StoredImage): number
  /** The images that this node can serve chunks of. */
  holdings(): readonly Digest[]
}

/** Downloads images from peers. Concurrent calls for the same content share one transfer. */
export interface ImageFetcher {
  /** Downloads and verifies an image. `withAll`: the whole group is fetching it now, so stagger the start. */
  fetch(
    image: Digest,
    options: { signal: AbortSignal; withAll?: boolean; onProgress?: (progress: ImageFetchProgress) => void },
  ): Promise<StoredImage>
  /** Fetches an image's manifest and index, but none of its chunks. */
  learn: FetchManifest
  /** Fetches chunks `from` (inclusive) to `to` (exclusive). Throws `unavailable` after 30 s without progress. */
  fetchPart(image: StoredImage, part: { from: number; to: number }, signal: AbortSignal): Promise<void>
  /** Fetches lost chunks again. Throws `unavailable` if there is no provider, or after 30 s without progress. */
  mend(image: StoredImage, indexes: readonly number[], signal: AbortSignal): Promise<void>
  /** Whether another reachable member has the image or is fetching it. */
  isOffered(image: Digest): boolean
}

/** Reads the content of stored images. */
export interface ImageContent {
  /** Hashes every chunk and removes the damaged ones. With `repair`, fetches damaged and missing chunks from peers. */
  verify(
    image: Digest,
    options: { signal: AbortSignal; repair: boolean; onProgress?: (bytes: number) => void },
  ): Promise<{ chunks: number; bad: Digest[]; missing: Digest[]; repaired: number }>
  unpack(image: Digest, directory: string, signal: AbortSignal, donor?: Donor): Promise<void>
}

/** Chunk traffic since the daemon started. */
export interface TransferStats {
  peers(image: Digest): ReadonlyMap<NodeId, PeerTraffic>
  /** Bytes over all images and peers. */
  traffic(): { readonly received: number; readonly sent: number }
}

/** The whole image service. Consumers should depend on one of its roles. */
export interface Images extends ImageIntake, ImageLookup, ImageFetcher, ImageContent, TransferStats {
  stop(): Promise<void>
}

/** What the image service needs to know about other members. */
export interface ImageProviders {
  /** Members that have an image or are fetching it. */
  readonly providers: (image: Digest) => readonly NodeId[]
  /** Whether a member claims to have the complete image. */
  readonly isSeed: (peer: NodeId, image: Digest) => boolean
  /** Whether a peer is in this node's zone. */
  readonly isNear: (peer: NodeId) => boolean
  /** Whether a peer's release exchanges patches. */
  readonly knowsPatches: (peer: NodeId) => boolean
  /** The number of hosts in this node's group, which will all want the same image. */
  readonly groupSize: () => number
}

/** Which images the fleet trusts, and what its registry tags point to. */
export interface ImageTrust {
  /** Whether a publisher of this fleet has signed the image. */
  readonly endorsed: (image: Digest, endorsement: Uint8Array) => boolean
  /** Whether the image was pushed to a registry of this fleet, and so needs no endorsement. */
  readonly vouched: (image: Digest) => boolean
  /** The image that `REPOSITORY:TAG` currently points to, if any. */
  readonly tagged: (reference: string) => Digest | undefined
}

/** Notifications from the image service. */
export interface ImageListeners {
  /** Called when the result of `holdings` may have changed. */
  readonly onHoldings: () => void
  /** Called when an image becomes complete on this host. */
  readonly onComplete?: (image: Pick<StoredImage, 'digest' | 'manifest'>, how: 'built' | 'fetched' | 'imported') => void
}

export interface ImagesInit
  extends ImageProviders,
    ImageTrust,
    ImageListeners,
    Pick<Retention, 'during' | 'makeRoomBeside'> {
  readonly store: ChunkReader & ChunkWriter & ImageCatalog
  readonly network: Network
  /** The rate limits for chunk traffic. */
  readonly throttle: { readonly up: Throttle; readonly down: Throttle }
  readonly now: () => Millis
  readonly random: Random
  readonly log: Logger
}

export function createImages(init: ImagesInit): Images {
  const { store, network, log } = init
  const traffic = createTraffic()
  const pacer = createPacer(init.now)
  const writeWindow = createWriteWindow()
  const concurrent = new ConcurrentDownloads()
  const hints = createReceivedHints(init.now)
  const uploads = new Set<PeerUpload>()
  const stopping = new AbortController()
  const { share, settled } = createSingleFlight<StoredImage, ImageFetchProgress>(stopping.signal)

  network.serve(SERVICE.describe, (_from, body) => describeImage(init, body))
  network.acceptChannels(SERVICE.chunks, channel => {
    void serve(channel, {
      store,
      traffic,
      throttle: init.throttle.up,
      hints,
      log,
      superSeederOf: ({ digest, index }) =>
        [...uploads].find(({ image }) => image === digest)?.superSeeder ?? createSuperSeeder(index.length),
      opened(upload) {
        uploads.add(upload)
        return () => uploads.delete(upload)
      },
    })
  })

  const assertTrusted: Images['assertTrusted'] = (digest, endorsement, title) => {
    if (!init.endorsed(digest, endorsement) && !init.vouched(digest))
      throw new FleetError('unauthorized', `image ${title} is not signed by a publisher of this fleet`)
  }
  const admit: Images['admit'] = async (digest, { manifest, index, endorsement }) => {
    const { name, version } = openManifest(manifest, digest)
    assertTrusted(digest, endorsement, `${name}:${version}`)
    await store.addImage(digest, manifest, index)
    if (init.endorsed(digest, endorsement)) await store.endorse(digest, endorsement)
    init.onHoldings()
    return store.image(digest)!
  }
  const offer = (image: StoredImage, index: number, holds?: (peer: NodeId) => boolean): void => {
    for (const upload of uploads) if (upload.image === image.digest) upload.tell(index, holds?.(upload.peer) === true)
  }

  /** Peers that are stuck on a partial copy here would not hear of the chunks that a build has added. */
  const offerAll = (digest: Digest): void => {
    const image = store.image(digest)
    if (image === undefined || ![...uploads].some(upload => upload.image === digest)) return
    for (const index of image.index.keys()) offer(image, index)
  }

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
    now: init.now,
    random: init.random,
    log,
    isSeed: (peer: NodeId) => init.isSeed(peer, image.digest),
    downloaders: () => [...uploads].filter(upload => upload.image === image.digest).map(({ peer }) => peer),
    stored: (index: number, holds: (peer: NodeId) => boolean) => offer(image, index, holds),
  })

  const transfer = async (
    digest: Digest,
    onProgress: (progress: ImageFetchProgress) => void,
    signal: AbortSignal,
  ): Promise<StoredImage> => {
    allowHeapGrowth()
    const image = await learn(digest, signal)
    const reused = storedBytes(store, image.index)
    const rate = rateMeter(init.now)
    const tell = (done: number, peers: number): void => {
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
    tell(reused, 0)
    await patches.fetch({ image, signal, onStored: () => tell(storedBytes(store, image.index), 1) })
    await download({ ...swarmOf(image), progressed: ({ done, peers }) => tell(done, peers) }, signal)
    tell(image.manifest.size, 0)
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
  const mend: Images['mend'] = async (image, indexes, signal) => {
    const { name, version } = image.manifest
    if (!isOffered(image.digest))
      throw new FleetError('unavailable', `no other reachable member has image ${name}:${version}`)
    const some = new Set(indexes)
    await fetchSome(image, `of ${[...some].join(' ')}`, index => some.has(index), signal)
  }

  const images: Images = {
    async build(request, options) {
      const known = store.images().length
      const built = await buildImage(store, request, options)
      if (store.images().length > known) init.onComplete?.(built, 'built')
      offerAll(built.digest)
      init.onHoldings()
      return built
    },
    async add(manifest, index) {
      const digest = sha256(manifest)
      const isNew = store.image(digest) === undefined
      const image = await store.addImage(digest, manifest, index)
      store.use(digest)
      if (isNew) init.onComplete?.(image, 'built')
      offerAll(digest)
      init.onHoldings()
      return image
    },
    tagged: init.tagged,
    async endorse(digest, endorsement) {
      if (!init.endorsed(digest, endorsement))
        throw new FleetError(
          'unauthorized',
          `this signature of image ${digest.slice(0, 12)} is not by a publisher of this fleet`,
        )
      await store.endorse(digest, endorsement)
      init.onHoldings()
    },
    assertTrusted,
    admit,
    offer,
    imported: image => init.onComplete?.(image, 'imported'),
    list: () => store.images(),
    get: digest => store.image(digest),
    resolve(reference) {
      // Try the registry tag first: it may have moved since an image was named after it.
      const tagged = init.tagged(reference)
      const moved = tagged === undefined ? undefined : store.image(tagged)
      if (moved !== undefined) return moved
      const byName = store.images().filter(({ manifest }) => `${manifest.name}:${manifest.version}` === reference)
      const found =
        byName.length > 0
          ? byName
          : /^[0-9a-f]{4,64}$/.test(reference)
            ? store.images().filter(({ digest }) => digest.startsWith(reference))
            : []
      if (found.length === 0)
        throw new FleetError(
          'not-found',
          `no image ${JSON.stringify(reference)} on this host; see "fleetctl image list"`,
        )
      if (found.length > 1)
        throw new FleetError(
          'conflict',
          `image reference ${JSON.stringify(reference)} is ambiguous: it matches ${found.map(({ digest }) => digest.slice(0, 12)).join(', ')}; give a digest`,
        )
      return found[0]!
    },
    async fetch(digest, { signal, withAll = false, onProgress }) {
      if (withAll && store.image(digest) === undefined) await untilNeighbourHas(init, digest, signal)
      return share(digest, signal, onProgress, (report, ended) =>
        init.during(digest, () => transfer(digest, report, ended)),
      )
    },
    learn: (digest, signal, onPart) => learn(digest, AbortSignal.any([signal, stopping.signal]), onPart),
    fetchPart: (image, { from, to }, signal) =>
      fetchSome(image, `${from}-${to}`, index => index >= from && index < to, signal),
    mend,
    isOffered,
    heldChunks: image => image.index.reduce((sum, ref) => sum + Number(store.has(ref.digest)), 0),
    async verify(digest, { signal, repair, onProgress }) {
      const image = store.image(digest)
      if (image === undefined) throw imageNotFound(digest)
      const bad: Digest[] = []
      const missing: Digest[] = []
      const lacking: number[] = []
      let done = 0
      for (const [at, { digest: chunk, length }] of image.index.entries()) {
        signal.throwIfAborted()
        done += length
        onProgress?.(done)
        try {
          if ((await store.get(chunk)) !== undefined) continue
          missing.push(chunk)
        } catch (error) {
          if (toFleetError(error).code !== 'corrupt') throw error
          bad.push(chunk)
        }
        lacking.push(at)
      }
      if (repair && lacking.length > 0)
        await mend(image, lacking, signal).catch(error => {
          if (toFleetError(error).code !== 'unavailable') throw error
        })
      const repaired = lacking.filter(at => store.has(image.index[at]!.digest)).length
      return { chunks: image.index.length, bad, missing, repaired }
    },
    peers: digest => traffic.of(digest),
    traffic: traffic.total,
    unpack: (digest, directory, signal, donor) =>
      init.during(digest, async () => {
        const image = store.image(digest)
        if (image === undefined) throw imageNotFound(digest)
        // Check space first: a full disk would also stop the ledger and the database.
        await init.makeRoomBeside(bytesOnDisk(image))
        await unpackImage(store, digest, directory, { signal, donor })
      }),
    holdings: () => {
      const all = store.images()
      const pushed = all.filter(image => image.endorsement === undefined && init.vouched(image.digest))
      // Endorsed images go last, because the health report lists the end of this list.
      return [...pushed, ...all.filter(image => image.endorsement !== undefined)].map(image => image.digest)
    },
    async stop() {
      stopping.abort()
      for (const upload of uploads) upload.close()
      await Promise.all([settled(), patches.stop()])
    },
  }
  return images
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
