import { type ChunkRef, encodeIndex, INDEX_ENTRY_BYTES, indexPart, shortNames } from '../../../protocol/index.ts'
import { INDEX_PART_BYTES, type ManifestRequest, type ManifestResponse, SHORT_NAMES_PER_PART } from './wire.ts'

/** Returns the requested portion of an index, at most INDEX_PART_BYTES. */
export function indexResponse(
  index: readonly ChunkRef[],
  { part, short, runs }: Pick<ManifestRequest, 'part' | 'short' | 'runs'>,
): Pick<ManifestResponse, 'part' | 'short'> {
  if (runs.length > 0) return { part: encodeIndex(chunksIn(index, runs)), short: false }
  if (short)
    return { part: shortNames(index, part * SHORT_NAMES_PER_PART, (part + 1) * SHORT_NAMES_PER_PART), short: true }
  return { part: indexPart(index, part * INDEX_PART_BYTES, (part + 1) * INDEX_PART_BYTES), short: false }
}

function chunksIn(index: readonly ChunkRef[], runs: ManifestRequest['runs']): ChunkRef[] {
  const most = Math.floor(INDEX_PART_BYTES / INDEX_ENTRY_BYTES)
  const chunks: ChunkRef[] = []
  for (const [first, count] of runs)
    for (const ref of index.slice(first, first + Math.min(count, most - chunks.length))) chunks.push(ref)
  return chunks
}
