// Zstandard (RFC 8878) with a raw-content dictionary. The calls block, so they belong in worker threads.
import { constants, zstdCompressSync, zstdDecompressSync } from 'node:zlib'

export const compress = (content: Uint8Array, dictionary: Uint8Array, level: number): Uint8Array =>
  zstdCompressSync(content, {
    dictionary,
    pledgedSrcSize: content.byteLength,
    params: { [constants.ZSTD_c_compressionLevel]: level },
  })

/** Decompresses a frame. Returns undefined unless it is valid and holds exactly `length` bytes. */
export function decompress(frame: Uint8Array, dictionary: Uint8Array, length: number): Uint8Array | undefined {
  // Check the declared size first, because the library allocates a window of that size.
  if (declaredLength(frame) !== length) return undefined
  try {
    const content = zstdDecompressSync(frame, { dictionary, maxOutputLength: Math.max(1, length) })
    return content.byteLength === length ? content : undefined
  } catch {
    return undefined
  }
}

const FRAME_MAGIC = 0xfd2f_b528

/** Reads Frame_Content_Size. It accepts only what `compress` writes: single-segment frames with no dictionary ID. */
function declaredLength(frame: Uint8Array): number | undefined {
  const view = Buffer.from(frame.buffer, frame.byteOffset, frame.byteLength)
  if (view.byteLength < 9 || view.readUInt32LE(0) !== FRAME_MAGIC) return undefined
  if (view[4] === 0x20) return view[5]
  if (view[4] === 0x60) return view.readUInt16LE(5) + 256
  return view[4] === 0xa0 ? view.readUInt32LE(5) : undefined
}
