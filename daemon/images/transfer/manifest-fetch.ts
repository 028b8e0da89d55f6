import type { Logger } from 'pino'
import {
  assertIndex,
  type ChunkRef,
  chunksNamed,
  type Digest,
  decodeEntries,
  encodeIndex,
  FleetError,
  gapsIn,
  INDEX_ENTRY,
  indexBytes,
  type Manifest,
  type NodeId,
  openManifest,
  type Random,
  sha256,
  toFleetError,
} from '../../../protocol/index.ts'
import type { ImageStore, StoredImage } from '../../../rollout/index.ts'
import { pause, timeLimit } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'
import { linkedFirst } from './neighbours.ts'
import {
  type Description,
  decodeDescription,
  encodeQuestion,
  MAX_RUNS,
  PART,
  type Question,
  SERVICE,
  SHORT_PART,
} from './wire.ts'

/** How long a provider may take to say what an image is, at first: a part of an index is up to PART bytes, which takes a link of LIMITS.lowestRate 92 s. Milliseconds. */
const DESCRIBE_TIMEOUT = 5_000
/** And once all have been asked and none could in that time; in between it doubles each time. Milliseconds. */
const LONGEST_DESCRIBE = 120_000
/** How long to wait before asking again who has an image that nobody has offered yet. Milliseconds. */
const SEEK_AGAIN = 500

/** How many images it is remembered of how slow their providers were. */
const REMEMBERED = 64

type Ask = (question: Partial<Question>) => Promise<Description>

/** What an image is, in bytes that match its digest. */
interface Parts {
  readonly manifest: Uint8Array
  readonly index: Uint8Array
  readonly endorsement: Uint8Array
}

export interface LearningInit {
  readonly store: ImageStore
  readonly network: Network
  readonly random: Random
  readonly log: Logger
  readonly providers: (image: Digest) => readonly NodeId[]
  readonly vouched: (image: Digest) => boolean
  /** Throws `unauthorized`. */
  assertTrusted(image: Digest, endorsement: Uint8Array, title: string): void
  admit(image: Digest, parts: Parts): Promise<StoredImage>
}

/**
 * Learns what an image is, its manifest and its index, from those who have it; asks them for as long as it takes, and longer of each where the link is slow.
 * `onPart` is called with every answer. Rejects where this host cannot take it in: that is no provider's fault, and does not pass by asking again.
 */
export type Learn = (image: Digest, signal: AbortSignal, onPart?: () => void) => Promise<StoredImage>

export function createLearning(init: LearningInit): Learn {
  const { store, network, log, assertTrusted, admit } = init
  /** By image: an attempt that was given up goes on where it was. */
  const patienceFor = new Map<Digest, number>()

  /** Asks one provider what the image is, and believes nothing of the answer that does not verify. */
  const describe = async (
    peer: NodeId,
    digest: Digest,
    patience: number,
    signal: AbortSignal,
    onPart: () => void,
  ): Promise<Parts> => {
    const ask = async (question: Partial<Question>): Promise<Description> => {
      const answer = await network.request(
        peer,
        SERVICE.describe,
        encodeQuestion({ image: digest, part: 0, short: false, runs: [], ...question }),
        { signal: timeLimit(patience, signal) },
      )
      onPart()
      return decodeDescription(answer)
    }
    // Who knows no chunk learns nothing from short names.
    const first = await ask({ short: store.images().length > 0 })
    const manifest: Manifest = openManifest(first.manifest, digest)
    assertTrusted(digest, first.endorsement, `${manifest.name}:${manifest.version}`)
    const size = indexBytes(manifest)
    const index = (first.short ? await inShort(ask, first, manifest) : undefined) ?? (await inFull(ask, first, size))
    assertIndex(index, manifest)
    return { manifest: first.manifest, index, endorsement: first.endorsement }
  }

  /** The index from names of its chunks, of which most are known here; undefined where that is more than half of it, or does not come out right. */
  const inShort = async (
    ask: Ask,
    first: Description,
    { chunks, index }: Manifest,
  ): Promise<Uint8Array | undefined> => {
    const names = [first.part]
    for (let part = 1; part * SHORT_PART < chunks; part++) names.push((await ask({ short: true, part })).part)
    const refs = chunksNamed(Buffer.concat(names), knownChunks(store))
    const gaps = gapsIn(refs).flatMap(inPieces)
    if (refs.length !== chunks || gaps.reduce((sum, [, count]) => sum + count, 0) > chunks / 2) return undefined
    for (let at = 0; at < gaps.length; ) {
      const runs: [number, number][] = []
      for (let count = 0; at < gaps.length && runs.length < MAX_RUNS; at++) {
        count += gaps[at]![1]
        if (count > MOST_ENTRIES) break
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
  const inFull = async (ask: Ask, first: Description, size: number): Promise<Uint8Array> => {
    const parts = first.short ? [] : [first.part]
    for (let part = parts.length; part * PART < size; part++) parts.push((await ask({ part })).part)
    return Buffer.concat(parts)
  }

  return async (digest, signal, onPart = () => undefined) => {
    let trouble = ''
    for (;;) {
      const patience = patienceFor.get(digest) ?? DESCRIBE_TIMEOUT
      let late = false
      const known = store.image(digest)
      if (known !== undefined && (known.endorsement !== undefined || init.vouched(digest))) return known
      for (const peer of linkedFirst(
        init,
        init.providers(digest).filter(provider => provider !== network.self),
      )) {
        let parts: Parts | undefined
        try {
          parts = await describe(peer, digest, patience, signal, onPart)
        } catch (error) {
          const { code, message } = toFleetError(error)
          late ||= code === 'timeout'
          if (message !== trouble)
            log.warn(
              { peer, image: digest, reason: message },
              `cannot learn what image ${digest.slice(0, 12)} is: ${message}`,
            )
          trouble = message
        }
        signal.throwIfAborted()
        if (parts === undefined) continue
        patienceFor.delete(digest)
        return admit(digest, parts)
      }
      if (late) patienceFor.set(digest, Math.min(LONGEST_DESCRIBE, patience * 2))
      if (patienceFor.size > REMEMBERED) patienceFor.delete(patienceFor.keys().next().value!)
      await pause(SEEK_AGAIN, signal)
      if (signal.aborted) throw new FleetError('timeout', 'cancelled')
    }
  }
}

/** A part holds so many entries. */
const MOST_ENTRIES = Math.floor(PART / INDEX_ENTRY)

/** Runs that fit one answer each. */
function inPieces([first, count]: readonly [number, number]): [number, number][] {
  return Array.from({ length: Math.ceil(count / MOST_ENTRIES) }, (_, at) => [
    first + at * MOST_ENTRIES,
    Math.min(MOST_ENTRIES, count - at * MOST_ENTRIES),
  ])
}

function* knownChunks(store: ImageStore): Generator<ChunkRef> {
  for (const { index } of store.images()) yield* index
}
