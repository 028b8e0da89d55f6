import { crc32 } from 'node:zlib'
import { CHUNK, cut } from '../../../protocol/chunker.ts'
import { chunkOf, type VerifiedChunk } from '../../../rollout/index.ts'
import { type ChunkWindow, withCarry, writeCarry } from './chunk-window.ts'

export interface ChunkerCalls {
  /** Hands over the chunks of each of the previous windows, and waits for the next windows. None ends the job. */
  exchange(chunks: VerifiedChunk[][]): Promise<ChunkWindow[]>
}

/** Cuts and hashes windows in order. The chunks are views of their window, so no content is cloned. */
export async function run(_input: undefined, daemon: ChunkerCalls, _signal: AbortSignal): Promise<void> {
  let windows = await daemon.exchange([])
  while (windows.length > 0) windows = await daemon.exchange(windows.map(completeChunks))
}

/** Carries the last chunk over if more data could extend it. */
function completeChunks(window: ChunkWindow): VerifiedChunk[] {
  const data = withCarry(window)
  const chunks: VerifiedChunk[] = []
  let at = 0
  while (at < data.byteLength) {
    const length = cut(data, at)
    if (at + length === data.byteLength && length < CHUNK.max) break
    const bytes = data.subarray(at, at + length)
    chunks.push({ ...chunkOf(bytes), checksum: crc32(bytes) })
    at += length
  }
  writeCarry(window.carry, data.subarray(at))
  return chunks
}
