import { createHash } from 'node:crypto'
import { isPrivate } from '../../../protocol/tree/index.ts'
import { type Entry, entriesOf, type ImageLayout, readContent } from './entries.ts'
import { type ChunkCalls, type ContentReader, ImageReader } from './reader.ts'

/** How a path differs between two images. `mode` means that the path is executable or private in only one image. */
export interface ImageChange {
  readonly path: string
  readonly what: 'added' | 'removed' | 'content' | 'type' | 'link' | 'mode'
}

export interface ImageDifference {
  /** The first MAX_CHANGES changes, sorted by path. */
  readonly changes: readonly ImageChange[]
  readonly total: number
  /** The count and uncompressed size of the chunks that only the second image has. An actual transfer is smaller. */
  readonly lacking: { readonly chunks: number; readonly bytes: number }
}

/** The maximum number of changes listed. Without a limit, comparing unrelated images would list every file. */
const MAX_CHANGES = 1_000

interface Summary {
  readonly type: Entry['type']
  /** A file's digest, or a link's target. */
  readonly content: string
  readonly access: string
}

export async function run(
  { from, to }: { readonly from: ImageLayout; readonly to: ImageLayout },
  store: ChunkCalls,
  signal: AbortSignal,
): Promise<Omit<ImageDifference, 'lacking'>> {
  async function* summariesOf({ digest, size, entries }: ImageLayout): AsyncGenerator<[string, Summary]> {
    const reader = new ImageReader(digest, size, store, signal)
    for await (const entry of entriesOf(reader, entries)) yield [entry.path, await summaryOf(entry, reader)]
  }
  const before = new Map<string, Summary>()
  for await (const [path, summary] of summariesOf(from)) before.set(path, summary)
  const changes: ImageChange[] = []
  for await (const [path, summary] of summariesOf(to)) {
    const what = changeOf(before.get(path), summary)
    if (what !== undefined) changes.push({ path, what })
    before.delete(path)
  }
  for (const path of before.keys()) changes.push({ path, what: 'removed' })
  changes.sort((a, b) => (a.path < b.path ? -1 : a.path > b.path ? 1 : 0))
  return { changes: changes.slice(0, MAX_CHANGES), total: changes.length }
}

async function summaryOf(entry: Entry, reader: ContentReader): Promise<Summary> {
  const { type } = entry
  if (type === 'symlink') return { type, content: entry.target, access: '' }
  const access = `${isPrivate(type, entry.mode)} ${type === 'file' && (entry.mode & 0o100) !== 0}`
  if (type === 'directory') return { type, content: '', access }
  if (entry.sha256 !== undefined) return { type, content: entry.sha256, access }
  const hash = createHash('sha256')
  await readContent(reader, entry, piece => hash.update(piece))
  return { type, content: hash.digest('hex'), access }
}

function changeOf(before: Summary | undefined, after: Summary): ImageChange['what'] | undefined {
  if (before === undefined) return 'added'
  if (before.type !== after.type) return 'type'
  if (before.content !== after.content) return after.type === 'file' ? 'content' : 'link'
  return before.access === after.access ? undefined : 'mode'
}
