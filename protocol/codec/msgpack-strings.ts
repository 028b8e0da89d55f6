// Replaces msgpackr-extract, a native module that bundled code cannot load. Without a replacement, msgpackr decodes
// strings of up to 64 bytes (such as node ids and digests) one byte at a time, which is slow until V8 has optimized the
// loop.

const STR_8 = 0xd9

let source: Buffer = Buffer.alloc(0)

/** Decodes the msgpack string whose header is at `start`. `assertPlain` has already checked its length. */
export function extractStrings(start: number, _end: number, buffer: ArrayBuffer): string {
  if (source.buffer !== buffer) source = Buffer.from(buffer)
  const tag = source[start]!
  const lengthBytes = tag < STR_8 ? 0 : 1 << (tag - STR_8)
  const from = start + 1 + lengthBytes
  return source.toString(
    'utf8',
    from,
    from + (lengthBytes === 0 ? tag & 0x1f : source.readUIntBE(start + 1, lengthBytes)),
  )
}
