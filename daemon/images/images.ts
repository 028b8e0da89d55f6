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
  type Built,
  buildImage,
  contentOf,
  createHandouts,
  type ImageStore,
  type StoredImage,
  unpackFile,
  unpackLayout,
  unpackTree,
} from '../../rollout/index.ts'
import { giveHeapRoom } from '../base/heap-headroom.ts'
import type { Network } from '../network/index.ts'
import { download } from './transfer/download.ts'
import { createLearning, type Learn } from './transfer/manifest-fetch.ts'
import { answerOf } from './transfer/manifest-serve.ts'
import { untilNeighbourHas } from './transfer/neighbours.ts'
import { createPacer } from './transfer/pacer.ts'
import { createHeardLikes } from './transfer/received-delta-hints.ts'
import { createSharing } from './transfer/single-flight.ts'
import type { Throttle } from './transfer/throttle.ts'
import { createTraffic, type PeerTraffic } from './transfer/traffic.ts'
import { serve, type Upload } from './transfer/upload.ts'
import { decodeQuestion, encodeDescription, SERVICE } from './transfer/wire.ts'
import { createRoom } from './transfer/write-window.ts'

/** How long a part of an image is waited for while nothing of it comes. Milliseconds. */
const PART_STALL = 30_000

export interface FetchProgress {
  /** Bytes that are verified and on disk. */
  readonly done: number
  readonly total: number
  /** Bytes that this host had before. */
  readonly reused: number
  /** Bytes a second, over the last seconds. */
  readonly rate: number
  readonly etaSeconds: number | null
  readonly peers: number
}

export interface Images {
  build(request: BuildRequest, options: { signal: AbortSignal; onProgress?: (bytes: number) => void }): Promise<Built>
  /** Adds an unsigned image whose chunks are all in the store. */
  add(manifest: Uint8Array, index: Uint8Array): Promise<StoredImage>
  endorse(image: Digest, endorsement: Uint8Array): Promise<void>
  /** Throws `unauthorized` unless an image may be here: a publisher has signed it, or it was pushed to a registry of this fleet. */
  assertTrusted(image: Digest, endorsement: Uint8Array, title: string): void
  /** Makes an image known whose chunks are yet to come. Throws `unauthorized` as `assertTrusted`, and `corrupt`. */
  admit(
    image: Digest,
    parts: { readonly manifest: Uint8Array; readonly index: Uint8Array; readonly endorsement: Uint8Array },
  ): Promise<StoredImage>
  /** A chunk of an image that is known here has come from elsewhere than the network, and is on disk: others may have it. */
  offer(image: StoredImage, index: number): void
  /** All of an image is here that somebody has brought. */
  imported(image: StoredImage): void
  list(): readonly StoredImage[]
  get(image: Digest): StoredImage | undefined
  /** The image that `name:version` or an unambiguous prefix of a digest stands for. Throws `not-found` or `conflict`. */
  resolve(reference: string): StoredImage
  /** The image that was last pushed to any member's registry as `REPOSITORY:TAG`. It need not be on this host. */
  tagged(reference: string): Digest | undefined
  /** Brings an image in, verified. Callers for the same image share one transfer. `withAll`: the whole group does so at the same moment. */
  fetch(
    image: Digest,
    options: { signal: AbortSignal; withAll?: boolean; onProgress?: (progress: FetchProgress) => void },
  ): Promise<StoredImage>
  /** Learns what an image is from those who have it: its manifest and its index, and none of its chunks. */
  learn: Learn
  /**
   * Brings in the chunks `from` up to, but without, `to` of an image that is known here. Callers for the same chunks share one transfer.
   * Throws `unavailable` when none has come for half a minute.
   */
  fetchPart(image: StoredImage, part: { from: number; to: number }, signal: AbortSignal): Promise<void>
  /**
   * Brings in these chunks of an image that is known here. Throws `unavailable` when no member that can be reached has it, or none of them has come for
   * half a minute.
   */
  mend(image: StoredImage, indexes: readonly number[], signal: AbortSignal): Promise<void>
  /** Whether another member that can be reached has the image, or is fetching it. */
  isOffered(image: Digest): boolean
  /** How many of an image's chunks are here. */
  heldChunks(image: StoredImage): number
  /** Reads and hashes every chunk. Damaged ones are removed; with `repair` they, and those that are missing, come anew from peers where these have them. */
  verify(
    image: Digest,
    options: { signal: AbortSignal; repair: boolean; onProgress?: (bytes: number) => void },
  ): Promise<{ chunks: number; bad: Digest[]; missing: Digest[]; repaired: number }>
  peers(image: Digest): ReadonlyMap<NodeId, PeerTraffic>
  /** Bytes of chunks from and to all peers since the daemon started. */
  traffic(): { readonly received: number; readonly sent: number }
  unpack(image: Digest, directory: string, signal: AbortSignal): Promise<void>
  /** Images that this node can serve chunks of. */
  holdings(): readonly Digest[]
  stop(): Promise<void>
}

export interface ImagesInit {
  readonly store: ImageStore
  readonly network: Network
  /** Whether a peer is in this node's zone. */
  readonly isNear: (peer: NodeId) => boolean
  /** Limits of what chunks may take on the network. */
  readonly throttle: { readonly up: Throttle; readonly down: Throttle }
  readonly now: () => Millis
  readonly random: Random
  readonly log: Logger
  /** Hosts that are to run what this one runs, and will want it when it does. */
  readonly groupSize: () => number
  /** Members that hold an image or are fetching it. */
  readonly providers: (image: Digest) => readonly NodeId[]
  /** Whether a member says that it has all of an image. */
  readonly isSeed: (peer: NodeId, image: Digest) => boolean
  /** True when a publisher of this fleet has signed the image. */
  readonly endorsed: (image: Digest, endorsement: Uint8Array) => boolean
  /** True when this image may be here without an endorsement: it was pushed to a registry of this fleet. */
  readonly vouched: (image: Digest) => boolean
  /** What `REPOSITORY:TAG` means in the fleet's registries now; undefined for what was never pushed. */
  readonly tagged: (reference: string) => Digest | undefined
  readonly onHoldings: () => void
  /** All of an image is here that was not before. */
  readonly onComplete?: (image: Pick<StoredImage, 'digest' | 'manifest'>, how: 'built' | 'fetched' | 'imported') => void
  /** Keeps an image from being collected while the work goes on. */
  readonly during: <T>(image: Digest, work: () => Promise<T>) => Promise<T>
  /** Has what may go make room for so many bytes beside the store. Throws `no-space`. */
  readonly makeRoomBeside: (bytes: number) => Promise<void>
}

export function createImages(init: ImagesInit): Images {
  const { store, network, log } = init
  const traffic = createTraffic()
  const pacer = createPacer(init.now)
  const storing = createRoom()
  const likes = createHeardLikes(init.now)
  const uploads = new Set<Upload>()
  const stopping = new AbortController()
  const { share, settled } = createSharing<StoredImage, FetchProgress>(stopping.signal)

  network.serve(SERVICE.describe, async (_from, body) => {
    const question = decodeQuestion(body)
    const image = store.image(question.image)
    const told = image !== undefined && (image.endorsement !== undefined || init.vouched(image.digest))
    const manifest = told ? await store.manifestBytes(image.digest) : undefined
    if (manifest === undefined) throw new FleetError('not-found', 'this node does not have that image')
    return encodeDescription({
      manifest,
      endorsement: image!.endorsement ?? new Uint8Array(),
      ...answerOf(image!.index, question),
    })
  })
  network.acceptChannels(SERVICE.chunks, channel => {
    void serve(channel, {
      store,
      traffic,
      throttle: init.throttle.up,
      likes,
      log,
      handoutsOf: ({ digest, index }) =>
        [...uploads].find(({ image }) => image === digest)?.handouts ?? createHandouts(index.length),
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

  const learn = createLearning({ ...init, assertTrusted, admit })

  const swarmOf = (image: StoredImage) => ({
    image,
    store,
    network,
    traffic,
    throttle: init.throttle.down,
    pacer,
    storing,
    providers: init.providers,
    isNear: init.isNear,
    now: init.now,
    random: init.random,
    log,
    isSeed: (peer: NodeId) => init.isSeed(peer, image.digest),
    takers: () => [...uploads].filter(upload => upload.image === image.digest).map(({ peer }) => peer),
    stored: (index: number, holds: (peer: NodeId) => boolean) => offer(image, index, holds),
  })

  const transfer = async (
    digest: Digest,
    say: (progress: FetchProgress) => void,
    signal: AbortSignal,
  ): Promise<StoredImage> => {
    giveHeapRoom()
    const image = await learn(digest, signal)
    const reused = held(store, image.index)
    const rate = rateMeter(init.now)
    const tell = (done: number, peers: number): void => {
      const speed = rate(done)
      say({
        done,
        total: image.manifest.size,
        reused,
        rate: speed,
        etaSeconds: speed > 0 ? Math.ceil((image.manifest.size - done) / speed) : null,
        peers,
      })
    }
    tell(reused, 0)
    await download({ ...swarmOf(image), progressed: ({ done, peers }) => tell(done, peers) }, signal)
    tell(image.manifest.size, 0)
    if (reused < image.manifest.size) init.onComplete?.(image, 'fetched')
    return image
  }

  /** Some chunks of an image that is known here. Gives up when none has come for a while. */
  const fetchSome = async (
    image: StoredImage,
    what: string,
    wanted: (index: number) => boolean,
    signal: AbortSignal,
  ): Promise<void> => {
    await share(`${image.digest}/${what}`, signal, undefined, async (_, ended) => {
      const stalled = new AbortController()
      const timer = setTimeout(() => stalled.abort(), PART_STALL)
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
          `no member that can be reached has what is missing here of image ${name}:${version}`,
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
      throw new FleetError('unavailable', `no other member that can be reached has image ${name}:${version}`)
    const some = new Set(indexes)
    await fetchSome(image, `of ${[...some].join(' ')}`, index => some.has(index), signal)
  }

  const images: Images = {
    async build(request, options) {
      const known = store.images().length
      const built = await buildImage(store, request, options)
      if (store.images().length > known) init.onComplete?.(built, 'built')
      init.onHoldings()
      return built
    },
    async add(manifest, index) {
      const digest = sha256(manifest)
      const isNew = store.image(digest) === undefined
      const image = await store.addImage(digest, manifest, index)
      store.use(digest)
      if (isNew) init.onComplete?.(image, 'built')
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
      // A tag may have moved since the image was named after it.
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
          `${JSON.stringify(reference)} may be any of ${found.map(({ digest }) => digest.slice(0, 12)).join(', ')}; give a digest`,
        )
      return found[0]!
    },
    async fetch(digest, { signal, withAll = false, onProgress }) {
      if (withAll && store.image(digest) === undefined) await untilNeighbourHas(init, digest, signal)
      return share(digest, signal, onProgress, (say, ended) => init.during(digest, () => transfer(digest, say, ended)))
    },
    learn: (digest, signal, onPart) => learn(digest, AbortSignal.any([signal, stopping.signal]), onPart),
    fetchPart: (image, { from, to }, signal) =>
      fetchSome(image, `${from}-${to}`, index => index >= from && index < to, signal),
    mend,
    isOffered,
    heldChunks: image => image.index.reduce((sum, ref) => sum + Number(store.has(ref.digest)), 0),
    async verify(digest, { signal, repair, onProgress }) {
      const image = store.image(digest)
      if (image === undefined) throw new FleetError('not-found', `no image ${digest.slice(0, 12)} here`)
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
    unpack: (digest, directory, signal) =>
      init.during(digest, async () => {
        const image = store.image(digest)
        if (image === undefined) throw new FleetError('not-found', `no image ${digest.slice(0, 12)} here`)
        const { kind, size } = image.manifest
        // Before the first byte: a disk that runs full takes the ledger and the database along.
        await init.makeRoomBeside(size)
        if (kind === 'oci') return unpackLayout(store, image, directory, signal)
        const unpack = kind === 'tree' ? unpackTree : unpackFile
        await unpack(contentOf(store, digest), directory, signal)
      }),
    holdings: () => {
      const all = store.images()
      const pushed = all.filter(image => image.endorsement === undefined && init.vouched(image.digest))
      // Those that a publisher signed come last, where the newest are looked for.
      return [...pushed, ...all.filter(image => image.endorsement !== undefined)].map(image => image.digest)
    },
    async stop() {
      stopping.abort()
      for (const upload of uploads) upload.close()
      await settled()
    },
  }
  return images
}

function held(store: ImageStore, index: readonly ChunkRef[]): number {
  return index.reduce((sum, ref) => sum + (store.has(ref.digest) ? ref.length : 0), 0)
}

/** Bytes a second over the last few seconds. */
function rateMeter(now: () => Millis): (done: number) => number {
  const WINDOW = 3_000
  const samples: { at: number; done: number }[] = []
  return done => {
    const at = now()
    if (samples.length === 0 || at - samples.at(-1)!.at > 50) samples.push({ at, done })
    while (samples.length > 2 && at - samples[0]!.at > WINDOW) samples.shift()
    const first = samples[0]!
    return at > first.at ? Math.round(((done - first.done) / (at - first.at)) * 1000) : 0
  }
}
