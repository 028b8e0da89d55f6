import * as z from 'zod'
import {
  type ChunkRef,
  check,
  type Digest,
  decode,
  encode,
  encodeIndex,
  FleetError,
  fields,
  indexBytes,
  LIMITS,
  type Manifest,
  openIndex,
  openManifest,
} from '../../protocol/index.ts'
import { type VerifiedChunk, verifyChunk } from './verify-chunk.ts'

/**
 * A bundle is an image in one file, for offline hosts. It has these 16 bytes, then frames in the order of `FRAMES` (a
 * letter, a 4-byte big-endian length, the content), then the chunks marked in frame `c`, back to back. Chunk lengths
 * and digests come from the verified index, so every length is checked before it is read and chunks can be skipped. See
 * docs/internals/formats.md.
 */
export const BUNDLE_MAGIC = Buffer.from('fleetd bundle 1\n')

/** Frame letters in the order in which they come. */
const FRAMES = ['h', 'p', 'o', 'l', 'm', 'e', 'i', 'c'] as const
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
  /** Empty if the image is not endorsed. */
  readonly endorsement: Uint8Array
  readonly index: readonly ChunkRef[]
  /** Chunks that are left out. */
  readonly without: { has(chunk: Digest): boolean }
}

/** Encodes the part of a bundle before its chunks, and lists the chunks that must follow, in order. */
export function bundleOf(parts: BundleParts): { readonly before: Uint8Array; readonly chunks: readonly ChunkRef[] } {
  const { index: refs, without } = parts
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
    ['i', encodeIndex(refs)],
    ['c', marks],
  ]
  frames.sort(([a], [b]) => FRAMES.indexOf(a) - FRAMES.indexOf(b))
  const pieces = frames.flatMap(([letter, content]) => {
    const head = Buffer.alloc(FRAME_HEADER_BYTES)
    head.write(letter, 'latin1')
    head.writeUInt32BE(content.byteLength, 1)
    return [head, content]
  })
  return { before: Buffer.concat([BUNDLE_MAGIC, ...pieces]), chunks }
}

/** A stream that a bundle is read from. The caller owns the returned bytes. */
export interface BundleSource {
  /** The total size, if known. */
  readonly size: number | undefined
  /** Reads the next bytes. Returns fewer only at the end. */
  read(length: number): Promise<Uint8Array>
  /** Skips the next bytes. */
  skip(length: number): Promise<void>
}

/** One item of a bundle. The consumer must check each item before it asks for the next. */
export type BundlePart =
  | ({ readonly type: 'head' } & BundleHead)
  /** Only the statement's size has been checked. */
  | { readonly type: 'statement'; readonly kind: BundledKind; readonly bytes: Uint8Array }
  /** The manifest matches the header's digest. The consumer must check the endorsement before it reads on. */
  | {
      readonly type: 'image'
      readonly digest: Digest
      readonly manifest: Manifest
      readonly bytes: Uint8Array
      readonly endorsement: Uint8Array
    }
  /** The index matches the manifest. `chunks` lists the positions of the chunks that follow, and `size` their total. */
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
 * Parses an untrusted bundle, holding one frame at a time. Throws `corrupt` if it is malformed, truncated or does not
 * match its digests, and `too-large` if it exceeds a limit.
 */
export async function* readBundle(source: BundleSource): AsyncGenerator<BundlePart> {
  let at = 0
  const read = async (length: number, what: string): Promise<Uint8Array> => {
    const bytes = await source.read(length)
    at += bytes.byteLength
    if (bytes.byteLength < length) throw truncated(at, what)
    return bytes
  }
  /** The letter and length of the frame that comes next. */
  const next = async (): Promise<{ letter: Letter; length: number }> => {
    const head = Buffer.from(await read(FRAME_HEADER_BYTES, 'before its content'))
    const letter = head.toString('latin1', 0, 1) as Letter
    if (!FRAMES.includes(letter)) throw broken('it has a section of unknown type')
    return { letter, length: head.readUInt32BE(1) }
  }
  const expect = async (letter: Letter, most: number, found?: { letter: Letter; length: number }) => {
    const frame = found ?? (await next())
    if (frame.letter !== letter) throw broken('its sections are out of order')
    if (frame.length > most) throw tooLarge(frame.length, most)
    return read(frame.length, 'before its content')
  }

  const magic = await source.read(BUNDLE_MAGIC.byteLength)
  at += magic.byteLength
  if (Buffer.compare(magic, BUNDLE_MAGIC) !== 0)
    throw new FleetError('corrupt', 'this file is not a bundle that this version of fleetd can read')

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
          `the bundle holds more than ${MAX_STATEMENTS[kind]} statements of kind ${kind}`,
        )
      yield { type: 'statement', kind, bytes: await expect(letter, MAX_STATEMENT_BYTES[kind], frame) }
    }
  }

  const bytes = await expect('m', LIMITS.manifest, frame)
  const manifest = openManifest(bytes, head.data.image)
  yield { type: 'image', digest: head.data.image, manifest, bytes, endorsement: await expect('e', LIMITS.endorsement) }

  const index = await expect('i', indexBytes(manifest))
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
  if (source.size !== undefined && source.size < at + size) throw truncated(source.size, `of ${at + size} bytes`)
  yield { type: 'index', bytes: index, refs, chunks, size }

  for (const number of chunks) {
    const ref = refs[number]!
    let taken = false
    const take = async (): Promise<VerifiedChunk> => {
      taken = true
      const chunk = verifyChunk(ref.digest, await read(ref.length, `in chunk ${number}`))
      if (chunk === undefined)
        throw broken(
          `its chunk ${number} does not match its digest; copy the file again (chunks already imported are kept)`,
        )
      return chunk
    }
    yield { type: 'chunk', at: number, take }
    if (taken) continue
    await source.skip(ref.length)
    at += ref.length
  }
  if ((await source.read(1)).byteLength > 0) throw broken('it has trailing data')
}

const broken = (why: string): FleetError =>
  new FleetError('corrupt', `the bundle is damaged or was tampered with: ${why}`)
const truncated = (at: number, where: string): FleetError =>
  new FleetError(
    'corrupt',
    `the bundle is truncated: it ends after ${at} bytes ${where}; copy the file again (chunks already imported are kept)`,
  )
const tooLarge = (length: number, most: number): FleetError =>
  new FleetError('too-large', `the bundle has a section of ${length} bytes, but the limit is ${most}`)
