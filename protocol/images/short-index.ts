import type { ChunkRef } from './manifest.ts'

/**
 * An abbreviated chunk index: only the first bytes of each digest. A node with an earlier version of the image resolves
 * most chunks locally and fetches the other entries in full. The rebuilt index is checked against its digest. If a
 * prefix collision makes that check fail, the full index is fetched.
 */

/** The length of a digest prefix in bytes. With ten million known chunks, one lookup in 28 million collides. */
export const SHORT_NAME_BYTES = 6

/** The concatenated digest prefixes of the chunks in [from, to). */
export function shortNames(refs: readonly Pick<ChunkRef, 'digest'>[], from = 0, to = refs.length): Uint8Array {
  const some = refs.slice(from, to)
  const names = Buffer.alloc(some.length * SHORT_NAME_BYTES)
  for (const [at, { digest }] of some.entries())
    names.write(digest.slice(0, 2 * SHORT_NAME_BYTES), at * SHORT_NAME_BYTES, 'hex')
  return names
}

/**
 * Resolves each digest prefix in `names` to a chunk in `known`, or to undefined if none matches. Memory use grows with
 * the size of `names` only.
 */
export function chunksNamed(names: Uint8Array, known: Iterable<ChunkRef>): (ChunkRef | undefined)[] {
  const view = Buffer.from(names.buffer, names.byteOffset, names.byteLength)
  const keys = Array.from({ length: Math.floor(names.byteLength / SHORT_NAME_BYTES) }, (_, at) =>
    view.readUIntBE(at * SHORT_NAME_BYTES, SHORT_NAME_BYTES),
  )
  const found = new Map<number, ChunkRef | undefined>(keys.map(key => [key, undefined]))
  for (const ref of known) {
    const key = Number.parseInt(ref.digest.slice(0, 2 * SHORT_NAME_BYTES), 16)
    if (found.has(key)) found.set(key, ref)
  }
  return keys.map(key => found.get(key))
}

/** Returns the ranges of index entries whose chunks were not found locally, as [first, count]. */
export function gapsIn(refs: readonly (ChunkRef | undefined)[]): [first: number, count: number][] {
  const gaps: [number, number][] = []
  for (const [at, ref] of refs.entries()) {
    if (ref !== undefined) continue
    const last = gaps.at(-1)
    if (last !== undefined && last[0] + last[1] === at) last[1] += 1
    else gaps.push([at, 1])
  }
  return gaps
}
