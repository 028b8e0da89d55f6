import * as z from 'zod'
import {
  applyIndexDelta,
  type ChunkRef,
  check,
  type Digest,
  decode,
  encode,
  encodeIndex,
  encodeIndexDelta,
  FleetError,
  fields,
  indexBytes,
  LIMITS,
  type Manifest,
  maxIndexDeltaBytes,
  openIndex,
  openManifest,
} from '../../protocol/index.ts'
import { decodeWindow, encodeWindow, MAX_ENCODED_WINDOW_BYTES, type PatchWindow } from './patches/window.ts'
import { type VerifiedChunk, verifyChunk } from './verify-chunk.ts'

/**
 * A bundle is an image in one file, for offline hosts. After a 16-byte magic string come frames in the order of
 * `FRAMES`, each made of a type letter, a 4-byte big-endian length and the content. The chunks marked in frame `c` come
 * last: concatenated in format 1, and as patch windows (`w` frames) in format 2. Every length is checked before that
 * many bytes are read. See docs/internals/formats.md.
 */
export type BundleFormat = 1 | 2
const magicOf = (format: BundleFormat): Buffer => Buffer.from(`fleetd bundle ${format}\n`)
export const BUNDLE_MAGIC = magicOf(1)

/** The one-letter frame types, in the order in which frames appear in a bundle. */
const FRAMES = ['h', 'p', 'o', 'l', 'm', 'e', 'i', 'c', 'w'] as const
type Letter = (typeof FRAMES)[number]
const STATEMENTS = { p: 'policy', o: 'push', l: 'plan' } as const
/** The kinds of statement in a bundle: policies, registry pushes and rollout plans. */
export type BundledKind = (typeof STATEMENTS)[keyof typeof STATEMENTS]

/** Limits on the number and the size of statements, by kind. */
const MAX_STATEMENTS: Readonly<Record<BundledKind, number>> = { policy: 512, push: 64, plan: 16 }
const MAX_STATEMENT_BYTES: Readonly<Record<BundledKind, number>> = {
  policy: LIMITS.policy,
  push: LIMITS.push,
  plan: LIMITS.plan,
}
const MAX_HEADER_BYTES = 1024
const FRAME_HEADER_BYTES = 5

const headSchema = z.object({
  fleet: z.string().regex(/^[0-9a-f]{64}$/),
  image: fields.digest,
  /** The base image whose chunks were left out because the importer has them, or null. */
  since: fields.digest.nullable(),
})
export type BundleHead = z.infer<typeof headSchema>

/** The input to `bundleOf`. */
export interface BundleParts {
  readonly head: BundleHead
  readonly statements: readonly { readonly kind: BundledKind; readonly bytes: Uint8Array }[]
  readonly manifest: Uint8Array
  /** The signed statement that allows the image to run in the fleet. Empty if the image is unsigned. */
  readonly endorsement: Uint8Array
  readonly index: readonly ChunkRef[]
  /** Chunks that are left out. */
  readonly without: { has(chunk: Digest): boolean }
  /**
   * The chunk index of the base image that the importer already has (`head.since`), or empty if there is none. Setting
   * this selects bundle format 2, which encodes `index` as a delta.
   */
  readonly base?: readonly ChunkRef[] | undefined
}

/** Encodes the part of a bundle before its chunks, and lists the chunks that must follow, in order. */
export function bundleOf(parts: BundleParts): { readonly before: Uint8Array; readonly chunks: readonly ChunkRef[] } {
  const { index: refs, without, base } = parts
  const marks = Buffer.alloc(Math.ceil(refs.length / 8))
  const seen = new Set<Digest>()
  const chunks = refs.filter((ref, at) => {
    if (seen.has(ref.digest) || without.has(ref.digest)) return false
    seen.add(ref.digest)
    marks[at >> 3]! |= 1 << (at & 7)
    return true
  })
  const letterOf = (kind: BundledKind): Letter =>
    (Object.keys(STATEMENTS) as (keyof typeof STATEMENTS)[]).find(letter => STATEMENTS[letter] === kind)!
  const frames: [Letter, Uint8Array][] = [
    ['h', encode(parts.head)],
    ...parts.statements.map(({ kind, bytes }): [Letter, Uint8Array] => [letterOf(kind), bytes]),
    ['m', parts.manifest],
    ['e', parts.endorsement],
    ['i', base === undefined ? encodeIndex(refs) : encodeIndexDelta(refs, base)],
    ['c', marks],
  ]
  frames.sort(([a], [b]) => FRAMES.indexOf(a) - FRAMES.indexOf(b))
  const pieces = frames.map(([letter, content]) => frameOf(letter, content))
  return { before: Buffer.concat([magicOf(base === undefined ? 1 : 2), ...pieces]), chunks }
}

/** Encodes one patch window as a frame of a format 2 bundle. */
export const windowFrame = (window: PatchWindow): Uint8Array => frameOf('w', encodeWindow(window))

function frameOf(letter: Letter, content: Uint8Array): Uint8Array {
  const head = Buffer.alloc(FRAME_HEADER_BYTES)
  head.write(letter, 'latin1')
  head.writeUInt32BE(content.byteLength, 1)
  return Buffer.concat([head, content])
}

/** A stream that a bundle is read from. The caller owns the returned bytes. */
export interface BundleSource {
  /** The total size, if known. */
  readonly size: number | undefined
  /** Reads the next `length` bytes. Returns fewer only at the end of the stream. */
  read(length: number): Promise<Uint8Array>
  /** Skips the next bytes. */
  skip(length: number): Promise<void>
}

/** One item of a bundle. The consumer must check each item before it asks for the next. */
export type BundlePart =
  | ({ readonly type: 'head' } & BundleHead)
  /** Only the statement's size has been checked. */
  | { readonly type: 'statement'; readonly kind: BundledKind; readonly bytes: Uint8Array }
  /**
   * The manifest has been verified against the header's digest. The consumer must verify the endorsement before reading
   * the next item.
   */
  | {
      readonly type: 'image'
      readonly digest: Digest
      readonly manifest: Manifest
      readonly bytes: Uint8Array
      readonly endorsement: Uint8Array
    }
  /**
   * The chunk index, verified against the manifest. `chunks` lists the index positions of the chunks that follow, and
   * `size` is their total size.
   */
  | {
      readonly type: 'index'
      readonly bytes: Uint8Array
      readonly refs: readonly ChunkRef[]
      readonly chunks: readonly number[]
      readonly size: number
    }
  /** `take` reads and verifies the chunk. If it is not called, the chunk is skipped. */
  | { readonly type: 'chunk'; readonly at: number; readonly take: () => Promise<VerifiedChunk> }
  /**
   * Replaces the `chunk` parts in format 2. The consumer must read all windows, which decode to the chunks listed in
   * the `index` part, in order.
   */
  | { readonly type: 'patch'; readonly windows: AsyncIterable<PatchWindow> }

/** Creates a reader for a bundle's frames, which also counts the bytes read. */
function frameReader(source: BundleSource) {
  let at = 0
  const read = async (length: number, what: string): Promise<Uint8Array> => {
    const bytes = await source.read(length)
    at += bytes.byteLength
    if (bytes.byteLength < length) throw truncated(at, what)
    return bytes
  }
  /** Reads the next frame's header: its type letter and its length. */
  const next = async (): Promise<{ letter: Letter; length: number }> => {
    const head = Buffer.from(await read(FRAME_HEADER_BYTES, ', and the rest is missing'))
    const letter = head.toString('latin1', 0, 1) as Letter
    if (!FRAMES.includes(letter)) throw broken('it has a section of unknown type')
    return { letter, length: head.readUInt32BE(1) }
  }
  return {
    read,
    next,
    position: () => at,
    async format(): Promise<BundleFormat> {
      const magic = await source.read(BUNDLE_MAGIC.byteLength)
      at += magic.byteLength
      const format = ([1, 2] as const).find(each => magicOf(each).equals(magic))
      if (format === undefined)
        throw new FleetError('corrupt', 'this file is not a bundle that this version of fleetd can read')
      return format
    },
    async expect(letter: Letter, most: number, found?: { letter: Letter; length: number }): Promise<Uint8Array> {
      const frame = found ?? (await next())
      if (frame.letter !== letter) throw broken('its sections are out of order')
      if (frame.length > most) throw tooLarge(frame.length, most)
      return read(frame.length, ', and the rest is missing')
    },
    async skip(length: number): Promise<void> {
      await source.skip(length)
      at += length
    },
  }
}
type FrameReader = ReturnType<typeof frameReader>

/** Looks up the index of an image on the importing host. */
export type IndexLookup = (image: Digest) => readonly ChunkRef[] | undefined

/**
 * Parses an untrusted bundle, holding one frame in memory at a time. Throws `corrupt` if the bundle is malformed,
 * truncated or does not match its digests, `too-large` if it exceeds a limit, and `refused` if its base image is
 * unknown.
 */
export async function* readBundle(
  source: BundleSource,
  indexOf: IndexLookup = () => undefined,
): AsyncGenerator<BundlePart> {
  const reader = frameReader(source)
  const { next, expect } = reader
  const format = await reader.format()

  const head = check(headSchema, decode(await expect('h', MAX_HEADER_BYTES), MAX_HEADER_BYTES))
  if (!head.success) throw broken('its header is malformed')
  yield { type: 'head', ...head.data }

  const counts: Record<BundledKind, number> = { policy: 0, push: 0, plan: 0 }
  let frame = await next()
  for (const letter of ['p', 'o', 'l'] as const) {
    const kind = STATEMENTS[letter]
    for (; frame.letter === letter; frame = await next()) {
      counts[kind] += 1
      if (counts[kind] > MAX_STATEMENTS[kind])
        throw new FleetError(
          'too-large',
          `the bundle holds more than ${MAX_STATEMENTS[kind]} signed documents of kind ${kind}`,
        )
      yield { type: 'statement', kind, bytes: await expect(letter, MAX_STATEMENT_BYTES[kind], frame) }
    }
  }

  const bytes = await expect('m', LIMITS.manifest, frame)
  const manifest = openManifest(bytes, head.data.image)
  yield { type: 'image', digest: head.data.image, manifest, bytes, endorsement: await expect('e', LIMITS.endorsement) }

  const indexSize = indexBytes(manifest)
  const index =
    format === 1
      ? await expect('i', indexSize)
      : indexFromDelta(await expect('i', maxIndexDeltaBytes(manifest.chunks)), head.data, manifest, indexOf)
  const refs = openIndex(index, manifest)
  const marks = await expect('c', Math.ceil(refs.length / 8))
  if (marks.byteLength !== Math.ceil(refs.length / 8)) throw broken('its list of chunks is malformed')
  const chunks: number[] = []
  let size = 0
  for (const [number, { length }] of refs.entries()) {
    if ((marks[number >> 3]! & (1 << (number & 7))) === 0) continue
    chunks.push(number)
    size += length
  }
  const end = reader.position() + size
  if (format === 1 && source.size !== undefined && source.size < end) throw truncated(source.size, ` of ${end} bytes`)
  yield { type: 'index', bytes: index, refs, chunks, size }

  if (format === 1) yield* plainChunks(reader, refs, chunks)
  else yield { type: 'patch', windows: windowsOf(reader, chunks) }
  if ((await source.read(1)).byteLength > 0) throw broken('it has trailing data')
}

function indexFromDelta(delta: Uint8Array, head: BundleHead, manifest: Manifest, indexOf: IndexLookup): Uint8Array {
  const base = head.since === null ? [] : indexOf(head.since)
  if (base !== undefined) return applyIndexDelta(delta, base, manifest.chunks)
  // The base image may have been garbage-collected since this bundle was first imported. Fall back to the index stored
  // by that import, so that the bundle can be imported again to load its rollout plan.
  const known = indexOf(head.image)
  if (known !== undefined) return encodeIndex(known)
  throw new FleetError(
    'refused',
    `cannot import the bundle: it was exported with --since image ${head.since!.slice(0, 12)}, which is not on this host; import that base image first, or export the image without --since`,
  )
}

async function* windowsOf(reader: FrameReader, chunks: readonly number[]): AsyncGenerator<PatchWindow> {
  for (let done = 0; done < chunks.length;) {
    const window = decodeWindow(await reader.expect('w', MAX_ENCODED_WINDOW_BYTES))
    if (window.targets.length === 0 || window.targets.some((target, at) => target !== chunks[done + at]))
      throw broken('its content does not match its list of chunks')
    done += window.targets.length
    yield window
  }
}

async function* plainChunks(
  { read, skip }: FrameReader,
  refs: readonly ChunkRef[],
  chunks: readonly number[],
): AsyncGenerator<BundlePart> {
  for (const number of chunks) {
    const ref = refs[number]!
    let taken = false
    const take = async (): Promise<VerifiedChunk> => {
      taken = true
      const chunk = verifyChunk(ref.digest, await read(ref.length, `, and ends in chunk ${number}`))
      if (chunk === undefined)
        throw broken(
          `its chunk ${number} does not match its digest; copy the file again (chunks already imported are kept)`,
        )
      return chunk
    }
    yield { type: 'chunk', at: number, take }
    if (!taken) await skip(ref.length)
  }
}

const broken = (why: string): FleetError =>
  new FleetError('corrupt', `the bundle is damaged or was tampered with: ${why}`)
const truncated = (at: number, where: string): FleetError =>
  new FleetError(
    'corrupt',
    `the bundle is truncated: it has only ${at} bytes${where}; copy the file again (chunks already imported are kept)`,
  )
const tooLarge = (length: number, most: number): FleetError =>
  new FleetError('too-large', `the bundle has a section of ${length} bytes, but the limit is ${most}`)
