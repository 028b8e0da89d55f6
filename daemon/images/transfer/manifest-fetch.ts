import type { Logger } from 'pino'
import {
  applyIndexDelta,
  assertIndex,
  backoffMs,
  type ChunkRef,
  chunksNamed,
  type Digest,
  decodeEntries,
  encodeIndex,
  FleetError,
  gapsIn,
  INDEX_ENTRY_BYTES,
  indexBytes,
  type Manifest,
  type NodeId,
  openManifest,
  type Random,
  sha256,
  shortNames,
  toFleetError,
} from '../../../protocol/index.ts'
import type { ImageCatalog, StoredImage } from '../../../rollout/index.ts'
import { pause, timeLimit } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'
import { linkedFirst } from './neighbours.ts'
import { isSlowFailure, overloadPauseMs } from './peer-backoff.ts'
import { createResponsivePeers } from './responsive-peers.ts'
import {
  decodeManifestResponse,
  encodeManifestRequest,
  INDEX_PART_BYTES,
  MAX_RUNS,
  type ManifestRequest,
  type ManifestResponse,
  SERVICE,
  SHORT_NAMES_PER_PART,
} from './wire.ts'

/**
 * The timeout of a manifest request, which doubles after each timeout. It must grow on slow links: the largest
 * response, INDEX_PART_BYTES, takes 92 s at LIMITS.lowestRate.
 */
const TIMEOUT_MS = { first: 5_000, last: 120_000 }
/** Delay between two rounds over the providers. */
const RETRY_MS = 500

/** The number of images whose increased timeout is remembered. */
const MAX_REMEMBERED_TIMEOUTS = 64

/** The maximum number of local images offered to a provider as bases for a delta-encoded index. */
const MAX_OFFERED_BASES = 128

type Ask = (question: Partial<ManifestRequest>) => Promise<ManifestResponse>

/** An image's metadata, verified against its digest. */
interface ImageMetadata {
  readonly manifest: Uint8Array
  readonly index: Uint8Array
  readonly endorsement: Uint8Array
}

export interface ManifestFetcherInit {
  readonly store: ImageCatalog
  readonly network: Network
  readonly random: Random
  readonly log: Logger
  readonly providers: (image: Digest) => readonly NodeId[]
  readonly vouched: (image: Digest) => boolean
  /** Throws `unauthorized` unless the fleet trusts the image. */
  assertTrusted(image: Digest, endorsement: Uint8Array, title: string): void
  admit(image: Digest, parts: ImageMetadata): Promise<StoredImage>
}

/**
 * Fetches an image's manifest and index from its providers, retrying until the signal is aborted. Calls `onPart` for
 * each response. Rejects if the local store cannot add the image, since a retry would not help.
 */
export type FetchManifest = (image: Digest, signal: AbortSignal, onPart?: () => void) => Promise<StoredImage>

export function createManifestFetcher(init: ManifestFetcherInit): FetchManifest {
  const { store, network, log, assertTrusted, admit } = init
  /** How often each image's request timeout has doubled, so that a new fetch does not start again from the first. */
  const timeouts = new Map<Digest, number>()

  /** Fetches the metadata from one provider and verifies all of it. */
  const describe = async (
    peer: NodeId,
    digest: Digest,
    timeoutMs: number,
    signal: AbortSignal,
    onPart: () => void,
  ): Promise<ImageMetadata> => {
    const ask = async (question: Partial<ManifestRequest>): Promise<ManifestResponse> => {
      const answer = await network.request(
        peer,
        SERVICE.describe,
        encodeManifestRequest({ image: digest, part: 0, short: false, runs: [], ...question }),
        { signal: timeLimit(timeoutMs, signal) },
      )
      onPart()
      return decodeManifestResponse(answer)
    }
    // Ask for abbreviated chunk digests only if this node has images whose chunks they could match.
    const held = store.images().slice(-MAX_OFFERED_BASES)
    const first = await ask(held.length === 0 ? {} : { short: true, bases: shortNames(held) })
    const manifest: Manifest = openManifest(first.manifest, digest)
    assertTrusted(digest, first.endorsement, `${manifest.name}:${manifest.version}`)
    const size = indexBytes(manifest)
    const base = held.find(image => image.digest === first.base)
    const index =
      (base && applyIndexDelta(first.part, base.index, manifest.chunks)) ??
      (first.short ? await fetchShortIndex(ask, first, manifest) : undefined) ??
      (await fetchFullIndex(ask, first, size))
    assertIndex(index, manifest)
    return { manifest: first.manifest, index, endorsement: first.endorsement }
  }

  /**
   * Rebuilds the index by matching abbreviated digests against local chunks and fetching the other entries. Returns
   * undefined if more than half of the chunks are unknown, or the result does not match the manifest.
   */
  const fetchShortIndex = async (
    ask: Ask,
    first: ManifestResponse,
    { chunks, index }: Manifest,
  ): Promise<Uint8Array | undefined> => {
    const names = [first.part]
    for (let part = 1; part * SHORT_NAMES_PER_PART < chunks; part++) names.push((await ask({ short: true, part })).part)
    const refs = chunksNamed(Buffer.concat(names), knownChunks(store))
    const gaps = gapsIn(refs).flatMap(splitRange)
    if (refs.length !== chunks || gaps.reduce((sum, [, count]) => sum + count, 0) > chunks / 2) return undefined
    for (let at = 0; at < gaps.length;) {
      const runs: [number, number][] = []
      for (let count = 0; at < gaps.length && runs.length < MAX_RUNS; at++) {
        count += gaps[at]![1]
        if (count > MAX_ENTRIES) break
        runs.push(gaps[at]!)
      }
      const entries = decodeEntries((await ask({ runs })).part).values()
      for (const [first, count] of runs)
        for (let each = first; each < first + count; each++) refs[each] = entries.next().value
    }
    if (refs.some(ref => ref === undefined)) return undefined
    const bytes = encodeIndex(refs as ChunkRef[])
    return sha256(bytes) === index ? bytes : undefined
  }
  const fetchFullIndex = async (ask: Ask, first: ManifestResponse, size: number): Promise<Uint8Array> => {
    const parts = first.short ? [] : [first.part]
    for (let part = parts.length; part * INDEX_PART_BYTES < size; part++) parts.push((await ask({ part })).part)
    return Buffer.concat(parts)
  }

  return async (digest, signal, onPart = () => undefined) => {
    let lastError = ''
    let timedOut = 0
    /** Orders providers by how recently they timed out: maps each to the value of `timedOut` at its last timeout. */
    const lastTimeouts = new Map<NodeId, number>()
    const responsive = createResponsivePeers(network, () => performance.now())
    const anyResponsive = (): boolean => init.providers(digest).some(responsive.has)
    for (;;) {
      const known = store.image(digest)
      if (known !== undefined && (known.endorsement !== undefined || init.vouched(digest))) return known
      const providers = linkedFirst(
        init,
        init.providers(digest).filter(provider => provider !== network.self),
      )
      // Move timed-out providers to the end, even if still connected: a connection can look open during a partition.
      providers.sort((a, b) => (lastTimeouts.get(a) ?? 0) - (lastTimeouts.get(b) ?? 0))
      if (timedOut > 0) providers.sort((a, b) => Number(responsive.has(b)) - Number(responsive.has(a)))
      for (const peer of providers) {
        const doublings = timeouts.get(digest) ?? 0
        const timeoutMs = backoffMs(TIMEOUT_MS, doublings)
        const startedAt = performance.now()
        let parts: ImageMetadata | undefined
        // Do not wait out a long timeout for a silent provider if another one is responsive.
        const abandoned = new AbortController()
        const watch = setInterval(() => {
          if (network.silentFor(peer) > performance.now() - startedAt && anyResponsive()) abandoned.abort()
        }, TIMEOUT_MS.first)
        try {
          const either = AbortSignal.any([signal, abandoned.signal])
          parts = await describe(peer, digest, timeoutMs, either, onPart).finally(() => clearInterval(watch))
        } catch (error) {
          responsive.failed(peer)
          const { code, message } = toFleetError(error)
          if (message !== lastError)
            log.warn(
              { peer, image: digest, reason: message },
              `failed to fetch the manifest of image ${digest.slice(0, 12)}: ${message}`,
            )
          lastError = message
          if (code === 'timeout' || isSlowFailure(performance.now() - startedAt)) {
            timeouts.set(digest, doublings + 1)
            lastTimeouts.set(peer, ++timedOut)
            for (let left = overloadPauseMs(timedOut); left > 0 && !anyResponsive(); left -= RETRY_MS)
              await pause(RETRY_MS, signal)
            // List the providers again, to put a responsive one first, or a neighbour that got the image in the pause.
            if (overloadPauseMs(timedOut) > 0 || anyResponsive()) break
          }
        }
        signal.throwIfAborted()
        if (parts === undefined) continue
        timeouts.delete(digest)
        return admit(digest, parts)
      }
      if (timeouts.size > MAX_REMEMBERED_TIMEOUTS) timeouts.delete(timeouts.keys().next().value!)
      await pause(RETRY_MS, signal)
      if (signal.aborted) throw new FleetError('timeout', 'cancelled')
    }
  }
}

/** The maximum number of index entries per response. */
const MAX_ENTRIES = Math.floor(INDEX_PART_BYTES / INDEX_ENTRY_BYTES)

/** Splits a range of index entries into ranges that each fit one response. */
function splitRange([first, count]: readonly [number, number]): [number, number][] {
  return Array.from({ length: Math.ceil(count / MAX_ENTRIES) }, (_, at) => [
    first + at * MAX_ENTRIES,
    Math.min(MAX_ENTRIES, count - at * MAX_ENTRIES),
  ])
}

function* knownChunks(store: ImageCatalog): Generator<ChunkRef> {
  for (const { index } of store.images()) yield* index
}
