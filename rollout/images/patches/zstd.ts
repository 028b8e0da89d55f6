import { compressUsingDict, createCCtx, createDCtx, decompressUsingDict, init } from '@bokuweb/zstd-wasm'

/**
 * Zstandard (RFC 8878) with a raw-content dictionary, in WebAssembly because Node.js 20 has no zstd. Only worker
 * threads may load the module, because its memory is not freed until the thread ends.
 */
export interface Zstd {
  compress(content: Uint8Array, dictionary: Uint8Array, level: number): Uint8Array
  /** Decompresses a frame. Returns undefined unless it is valid and holds exactly `length` bytes. */
  decompress(frame: Uint8Array, dictionary: Uint8Array, length: number): Uint8Array | undefined
}

let loading: Promise<Zstd> | undefined

export function loadZstd(): Promise<Zstd> {
  loading ??= init().then((): Zstd => {
    const [compressor, decompressor] = [createCCtx(), createDCtx()]
    return {
      compress: (content, dictionary, level) => compressUsingDict(compressor, content, dictionary, level),
      decompress(frame, dictionary, length) {
        // Check the declared size first, because the library allocates whatever the frame declares.
        if (declaredLength(frame) !== length) return undefined
        try {
          const content = decompressUsingDict(decompressor, frame, dictionary)
          return content.byteLength === length ? content : undefined
        } catch {
          return undefined
        }
      },
    }
  })
  return loading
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
