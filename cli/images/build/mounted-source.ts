// Packs a file or directory that a container mounts into a tar, which travels as one more blob of the image.
import { createHash } from 'node:crypto'
import type { BigIntStats } from 'node:fs'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { CHUNK, type ChunkRef, chunks, type Digest, settings, sha256 } from '../../../protocol/index.ts'
import {
  type CredentialRules,
  type PathSelection,
  readDirectory,
  readSingleFile,
  type SourceEntry,
  type Tree,
} from '../../../protocol/tree/index.ts'
import type { Context } from '../../context.ts'
import { createMeter } from '../../output/progress.ts'
import { type Cache, openCache } from './cache.ts'
import type { MeasuredPart } from './measure.ts'

const { SOURCE_ROOT } = settings
const MAX_CACHED_SOURCES = 1024
const FINGERPRINT_LENGTH = 16

/** A fingerprint of each file and link of a source, by its path in the source. A single file has the path ''. */
export type Listing = readonly (readonly [path: string, fingerprint: string])[]

export interface PackedSource {
  readonly digest: Digest
  readonly part: Extract<MeasuredPart, { tree: unknown }>
  readonly listing: Listing
}

interface Hashes {
  readonly digest: Digest
  readonly refs: readonly ChunkRef[]
  readonly listing: Listing
}

const cacheOf = <T>({ terminal }: Context, key: string): Cache<T> | undefined =>
  openCache(terminal.env, 'mounts', key, MAX_CACHED_SOURCES)

/** Returns the listing of a source that this computer has packed before, if the cache still has it. */
export const cachedListing = async (context: Context, digest: Digest): Promise<Listing | undefined> =>
  (await cacheOf<Hashes>(context, digest)?.load())?.listing

export async function packSource(
  context: Context,
  location: string,
  info: BigIntStats,
  rules: CredentialRules & { readonly select: PathSelection },
): Promise<PackedSource> {
  const tree = info.isDirectory()
    ? await readDirectory(location, context.signal, { ...rules, adjust: entries => belowRoot(entries, info) })
    : await readSingleFile(location, info, context.signal, rules, { path: SOURCE_ROOT })
  const identities = tree.parts.map(({ identity }) => identity)
  // The key covers the timestamps of every file, so a hit means that none has changed.
  const cache = identities.includes(undefined) ? undefined : cacheOf<Digest>(context, JSON.stringify(identities))
  const known = await cache?.load()
  const cached = known && (await cacheOf<Hashes>(context, known)?.load())
  const hashes = cached ?? (await hashTree(context, tree))
  // Save even a hit, since the cache drops the entries that were written longest ago.
  await cacheOf<Hashes>(context, hashes.digest)?.save(hashes)
  await cache?.save(hashes.digest)
  return { digest: hashes.digest, listing: hashes.listing, part: { refs: hashes.refs, tree, cache } }
}

/** Moves the entries into the tar's root directory. Drops the modes that openTree would only warn about, and times. */
const belowRoot = (entries: readonly SourceEntry[], { mode }: BigIntStats): SourceEntry[] => [
  { type: 'directory', path: SOURCE_ROOT, mode: Number(mode) & 0o755 },
  ...entries.map(entry => ({
    ...entry,
    path: `${SOURCE_ROOT}/${entry.path}`,
    ...(entry.type === 'directory' && { mode: entry.mode & 0o755 }),
    ...(entry.type === 'file' && { mtimeSeconds: 0 }),
  })),
]

async function hashTree(context: Context, tree: Tree): Promise<Hashes> {
  const whole = createHash('sha256')
  const listing: [string, string][] = []
  async function* pieces(): AsyncGenerator<Uint8Array> {
    const buffer = Buffer.allocUnsafe(CHUNK.max)
    for (const part of tree.parts) {
      const hash = createHash('sha256')
      for (let position = 0; position < part.size; position += buffer.byteLength) {
        const piece = buffer.subarray(0, Math.min(buffer.byteLength, part.size - position))
        part.read(piece, position)
        whole.update(piece)
        hash.update(piece)
        yield piece
      }
      if (part.name?.endsWith('/') === false)
        listing.push([part.name.slice(SOURCE_ROOT.length + 1), hash.digest('hex').slice(0, FINGERPRINT_LENGTH)])
    }
  }
  const meter = createMeter(context, 'reading')
  const refs: ChunkRef[] = []
  let done = 0
  try {
    for await (const chunk of chunks(pieces())) {
      refs.push({ digest: sha256(chunk), length: chunk.byteLength })
      done += chunk.byteLength
      meter.update(done, tree.size)
      await nextTurn()
      context.signal.throwIfAborted()
    }
  } finally {
    meter.clear()
  }
  await tree.assertUnchanged()
  return { digest: whole.digest('hex') as Digest, refs, listing }
}
