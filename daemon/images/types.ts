import type { Logger } from 'pino'
import type { Digest, Millis, NodeId, Random } from '../../protocol/index.ts'
import type {
  BuildRequest,
  BuiltImage,
  ChunkReader,
  ChunkWriter,
  Donor,
  ImageCatalog,
  ImageFiles,
  StoredImage,
  Unpacked,
} from '../../rollout/index.ts'
import type { Network } from '../network/index.ts'
import type { Retention } from './retention.ts'
import type { FetchManifest } from './transfer/manifest-fetch.ts'
import type { Throttle } from './transfer/throttle.ts'
import type { PeerTraffic } from './transfer/traffic.ts'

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
  /** Throws `unauthorized` unless the image was signed by a publisher or pushed to one of this fleet's registries. */
  assertTrusted(image: Digest, endorsement: Uint8Array, title: string): void
  /**
   * Adds an image's metadata before its chunks arrive. Throws `unauthorized` if the image is not trusted (see
   * `assertTrusted`), or `corrupt` if the metadata is invalid.
   */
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
  /** The images that this node can serve chunks of, the most important last. */
  servable(): readonly Digest[]
}

export interface ImageFetchOptions {
  readonly signal: AbortSignal
  /**
   * Set if the whole group is fetching the image now. This node may then wait for a neighbour to get it first, so that
   * the hosts do not all start at once.
   */
  readonly withAll?: boolean
  /** Set if the image will be unpacked while it arrives, to prefer fetching its chunks in order. */
  readonly isFollowed?: boolean
  readonly onProgress?: (progress: ImageFetchProgress) => void
}

/** Downloads images from peers. Concurrent calls for the same content share one transfer. */
export interface ImageFetcher {
  /** Downloads and verifies an image. Unpacking may start at the first progress report, before the download ends. */
  fetch(image: Digest, options: ImageFetchOptions): Promise<StoredImage>
  /** Fetches an image's manifest and index, but none of its chunks. */
  learn: FetchManifest
  /** Fetches chunks `from` (inclusive) to `to` (exclusive). Throws `unavailable` after 30 s without progress. */
  fetchPart(image: StoredImage, part: { from: number; to: number }, signal: AbortSignal): Promise<void>
  /** Fetches lost chunks again. Throws `unavailable` if there is no provider, or after 30 s without progress. */
  repair(image: StoredImage, indexes: readonly number[], signal: AbortSignal): Promise<void>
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
  unpack(image: Digest, directory: string, signal: AbortSignal, donor?: Donor): Promise<Unpacked>
  readonly files: ImageFiles
}

/** Chunk traffic since the daemon started. */
export interface TransferStats {
  peers(image: Digest): ReadonlyMap<NodeId, PeerTraffic>
  /** The total number of bytes received and sent, across all images and peers. */
  traffic(): { readonly received: number; readonly sent: number }
}

/** The whole image service. Consumers should depend on one of the narrower interfaces that it extends. */
export interface Images extends ImageIntake, ImageLookup, ImageFetcher, ImageContent, TransferStats {
  stop(): Promise<void>
}

/** What the image service needs to know about other members. */
export interface ImageProviders {
  /** The reachable members that have an image or are fetching it. */
  readonly providers: (image: Digest) => readonly NodeId[]
  /** Whether a member claims to have the complete image. */
  readonly isSeed: (peer: NodeId, image: Digest) => boolean
  /** Whether a peer is in this node's zone or, if no zones are set, at the same site. True for an unknown peer. */
  readonly isNear: (peer: NodeId) => boolean
  /** Whether this node and a peer are behind different NATs. Default: false. */
  readonly isRemote?: ((peer: NodeId) => boolean) | undefined
  /** Whether a peer's fleetd version supports image patches. */
  readonly knowsPatches: (peer: NodeId) => boolean
  /** The number of hosts in this node's group, which will all want the same image. */
  readonly groupSize: () => number
}

/** Which images the fleet trusts, and what its registry tags point to. */
export interface ImageTrust {
  /** Whether a publisher of this fleet has signed the image. */
  readonly endorsed: (image: Digest, endorsement: Uint8Array) => boolean
  /** Whether the image was pushed to a registry of this fleet, and so needs no publisher's signature. */
  readonly vouched: (image: Digest) => boolean
  /** The image that `REPOSITORY:TAG` currently points to, if any. */
  readonly tagged: (reference: string) => Digest | undefined
}

/** Notifications from the image service. */
export interface ImageListeners {
  /** Called when the result of `servable` may have changed. */
  readonly onServableChange: () => void
  /** Called when an image becomes complete on this host. */
  readonly onComplete?: (image: Pick<StoredImage, 'digest' | 'manifest'>, how: 'built' | 'fetched' | 'imported') => void
}

export interface ImagesInit
  extends ImageProviders,
    ImageTrust,
    ImageListeners,
    Pick<Retention, 'during' | 'makeRoomBeside'> {
  readonly store: ChunkReader & ChunkWriter & ImageCatalog
  /** The images that peers must be able to find here, however many others are stored. */
  readonly inDemand?: () => readonly Digest[]
  readonly network: Network
  /** The rate limits for chunk traffic. */
  readonly throttle: { readonly up: Throttle; readonly down: Throttle }
  readonly now: () => Millis
  readonly random: Random
  readonly log: Logger
}
