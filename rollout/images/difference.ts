import type { Digest } from '../../protocol/index.ts'
import { entriesOf, type TreeEntry } from './entries.ts'
import type { ChunkReader, ImageCatalog } from './store.ts'

/** How a path differs between two images. `mode`: it is executable or private in only one of them. */
export interface ImageChange {
  readonly path: string
  readonly what: 'added' | 'removed' | 'content' | 'type' | 'link' | 'mode'
}

export interface ImageDifference {
  /** The first MAX_CHANGES changes, sorted by path. */
  readonly changes: readonly ImageChange[]
  readonly total: number
  /** What a host that has the first image must download to get the second. */
  readonly lacking: { readonly chunks: number; readonly bytes: number }
}

/** Limit on the changes listed. Two unrelated images differ in every file. */
export const MAX_CHANGES = 1_000

/** Compares the unpacked content of two images, reading both in full. Throws `not-found` if a chunk is missing. */
export async function differenceOf(
  store: ChunkReader & ImageCatalog,
  from: Digest,
  to: Digest,
  signal: AbortSignal,
): Promise<ImageDifference> {
  const had = new Set(store.image(from)?.index.map(({ digest }) => digest))
  const lacking = new Map(
    store.image(to)?.index.flatMap(({ digest, length }) => (had.has(digest) ? [] : [[digest, length] as const])),
  )
  const options = { signal, pace: async () => undefined }
  const before = new Map<string, TreeEntry>()
  if (from !== to) for await (const entry of entriesOf(store, from, options)) before.set(entry.path, entry)
  const changes: ImageChange[] = []
  if (from !== to)
    for await (const entry of entriesOf(store, to, options)) {
      const what = changeOf(before.get(entry.path), entry)
      if (what !== undefined) changes.push({ path: entry.path, what })
      before.delete(entry.path)
    }
  for (const path of before.keys()) changes.push({ path, what: 'removed' })
  changes.sort((a, b) => (a.path < b.path ? -1 : a.path > b.path ? 1 : 0))
  return {
    changes: changes.slice(0, MAX_CHANGES),
    total: changes.length,
    lacking: { chunks: lacking.size, bytes: [...lacking.values()].reduce((sum, length) => sum + length, 0) },
  }
}

function changeOf(before: TreeEntry | undefined, after: TreeEntry): ImageChange['what'] | undefined {
  if (before === undefined) return 'added'
  if (before.type === 'file' && after.type === 'file') {
    if (before.sha256 !== after.sha256) return 'content'
    return before.executable === after.executable && before.private === after.private ? undefined : 'mode'
  }
  if (before.type === 'symlink' && after.type === 'symlink') return before.target === after.target ? undefined : 'link'
  if (before.type === 'directory' && after.type === 'directory')
    return before.private === after.private ? undefined : 'mode'
  return 'type'
}
