import type { ChunkRef, Digest } from '../../../protocol/index.ts'
import { verifyChunk } from '../verify-chunk.ts'
import { type Extent, extentsOf } from './extents.ts'
import { checksumOf, HEAD, readHead, recordSize } from './format.ts'
import type { Handles } from './handles.ts'
import { type ChunkLocations, type InPack, isInPack } from './locations.ts'

export interface PackReader {
  /**
   * Reads a chunk, or returns undefined if it is absent. The chunk is `damaged` only if it fails the CRC-32 check and
   * then the digest check too.
   */
  read(chunk: Digest): Promise<Buffer | 'damaged' | undefined>
  /**
   * Reads chunks into `into`, each preceded by HEAD bytes, with one system call per contiguous extent. Never rejects:
   * the result has undefined for a chunk that cannot be read, and calling `read` on that chunk gives the reason.
   */
  readMany(chunks: readonly ChunkRef[], into: Buffer): Promise<(Buffer | undefined)[]>
  /** Reads a record, including its header, without verifying it. */
  readAt(place: InPack): Promise<Buffer>
}

export function createPackReader(places: ChunkLocations, handles: Handles): PackReader {
  const readAt = (place: InPack): Promise<Buffer> =>
    handles.use(place.pack.name, async file => {
      const bytes = Buffer.allocUnsafeSlow(recordSize(place.length))
      // Treat an unreadable sector as corruption, so that the chunk is fetched again.
      const read = await file.read(bytes, place.offset).catch((error: NodeJS.ErrnoException) => {
        if (error.code !== 'EIO') throw error
        return 0
      })
      return bytes.subarray(0, read)
    })
  const read: PackReader['read'] = async chunk => {
    for (;;) {
      const place = places.get(chunk)
      if (!isInPack(place)) return undefined
      const bytes = await readAt(place).catch((error: NodeJS.ErrnoException) => {
        // ENOENT means that the pack was deleted before this read could open it, by compaction or by another process.
        if (error.code !== 'ENOENT') throw error
        return Buffer.alloc(0)
      })
      if (places.get(chunk) !== place) continue
      return isIntact(bytes, chunk, place) ? bytes.subarray(HEAD) : 'damaged'
    }
  }
  const readMany: PackReader['readMany'] = async (chunks, into) => {
    const found = chunks.map((): Buffer | undefined => undefined)
    const readExtent = async ({ pack, offset, first, count, start, end }: Extent): Promise<void> => {
      const read = await handles.use(pack.name, file => file.read(into.subarray(start, end), offset)).catch(() => 0)
      // After a short read, stale bytes in the buffer could look like a valid record.
      if (read < end - start) return
      for (let at = first, from = start; at < first + count; at++) {
        const ref = chunks[at]!
        const record = into.subarray(from, from + recordSize(ref.length))
        if (isRecordOf(record, ref.digest, ref)) found[at] = record.subarray(HEAD)
        from += record.byteLength
      }
    }
    await Promise.all(extentsOf(chunks, places).map(readExtent))
    return found
  }
  return { read, readMany, readAt }
}

const isRecordOf = (bytes: Buffer, chunk: Digest, { length }: { readonly length: number }): boolean => {
  const head = readHead(bytes, 0)
  return (
    head?.digest === chunk &&
    bytes.byteLength === recordSize(length) &&
    head.checksum === checksumOf(bytes.subarray(HEAD))
  )
}
/**
 * Checks a record's CRC-32. On a mismatch, checks the digest instead, because a peer may have supplied a wrong CRC-32
 * for an intact chunk.
 */
export const isIntact = (bytes: Buffer, chunk: Digest, place: InPack): boolean =>
  isRecordOf(bytes, chunk, place) ||
  (readHead(bytes, 0)?.digest === chunk && verifyChunk(chunk, bytes.subarray(HEAD)) !== undefined)
