import { crc32 } from 'node:zlib'
import { CHUNK, cut } from '../../../protocol/images/chunker.ts'
import { chunkOf, type VerifiedChunk } from '../../../rollout/index.ts'
import { type ChunkWindow, withCarry, writeCarry } from './chunk-window.ts'

export interface ChunkerCalls {
  /** Delivers the chunks of the previous batch of windows and waits for the next batch. An empty batch ends the job. */
  exchange(chunks: VerifiedChunk[][]): Promise<ChunkWindow[]>
}

/** Splits upload buffers (windows) into hashed chunks, in order. Chunks are views of shared memory, not copies. */
export async function run(_input: undefined, daemon: ChunkerCalls, _signal: AbortSignal): Promise<void> {
  let windows = await daemon.exchange([])
  while (windows.length > 0) windows = await daemon.exchange(windows.map(completeChunks))
}

/** Splits a window into chunks. A last chunk that more data could extend is carried over to the next window. */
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
