import type { ChunkRef, Digest, Millis } from '../../protocol/index.ts'

/** How long after its last use an image is protected from automatic removal, in case its rollout is about to start. */
export const RECENT_USE_MS = 60_000
/** The extra fraction of the quota to free when space is short, so that the next collection is not needed at once. */
const EXTRA_SHARE = 1 / 20

/** The complete input to `decideCollection`. Sizes are in bytes. */
export interface StoreState {
  readonly images: readonly {
    readonly digest: Digest
    readonly index: readonly ChunkRef[]
    readonly usedAt: Millis
  }[]
  /** The chunks that are on this disk. */
  readonly chunks: ReadonlyMap<Digest, { readonly length: number }>
  /** Images that must be kept with all their chunks: running, previous, pinned, staged or being fetched. */
  readonly roots: { has(image: Digest): boolean }
  /** Chunks of a build or upload in progress, which no image references yet. */
  readonly held: { has(chunk: Digest): boolean }
  /** The limit on the total size of all chunks. */
  readonly quota: number
  /** Free space on the file system, and how much of it must remain. */
  readonly free: number
  readonly minFree: number
  readonly now: Millis
}

export interface CollectOptions {
  /** The number of bytes that are about to be written. */
  readonly room?: number
  /** Whether the `room` bytes will be written outside the store, where they do not count against the quota. */
  readonly beside?: boolean
  /** Removes every image that is not protected by `StoreState.roots`, even if there is enough space. */
  readonly all?: boolean
}

/** The images and chunks to remove. */
export interface Collection {
  readonly images: readonly Digest[]
  readonly chunks: readonly Digest[]
  /** The total size of `chunks`. */
  readonly bytes: number
}

/**
 * Decides what to garbage-collect. Unreferenced chunks are always removed. If the store is over its quota or free space
 * is below the minimum, images are evicted, least recently used first, until there is room. Never removes the images in
 * `roots`, their chunks, or the chunks of a build or upload in progress.
 */
export function decideCollection(state: StoreState, { room = 0, all = false }: CollectOptions = {}): Collection {
  const { images, chunks, roots, held } = state
  const references = new Map<Digest, number>()
  for (const { index } of images)
    for (const { digest } of index) references.set(digest, (references.get(digest) ?? 0) + 1)

  const gone = new Set<Digest>()
  let bytes = 0
  let used = 0
  const take = (chunk: Digest): void => {
    const size = chunks.get(chunk)?.length
    if (size === undefined || gone.has(chunk) || held.has(chunk)) return
    gone.add(chunk)
    bytes += size
  }
  for (const [chunk, { length }] of chunks) {
    used += length
    if (!references.has(chunk)) take(chunk)
  }

  const needed = Math.max(used + room - state.quota, room + state.minFree - state.free)
  const goal = needed > 0 ? needed + (Number.isFinite(state.quota) ? state.quota * EXTRA_SHARE : 0) : 0
  const candidates = images
    .filter(({ digest, usedAt }) => !roots.has(digest) && (all || usedAt + RECENT_USE_MS <= state.now))
    .sort((a, b) => a.usedAt - b.usedAt || (a.digest < b.digest ? -1 : 1))
  const going: typeof candidates = []
  for (const image of candidates) {
    if (!all && bytes >= goal) break
    going.push(image)
    for (const { digest } of image.index) {
      const left = references.get(digest)! - 1
      references.set(digest, left)
      if (left === 0) take(digest)
    }
  }
  // Keep an image if other images share all its chunks, because removing it would free nothing.
  const freesSpace = ({ index }: (typeof going)[number]): boolean => index.some(({ digest }) => gone.has(digest))
  return {
    images: going.filter(image => all || freesSpace(image)).map(({ digest }) => digest),
    chunks: [...gone],
    bytes,
  }
}
