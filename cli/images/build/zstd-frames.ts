import { closeSync, fstatSync, openSync, readSync } from 'node:fs'

// Reads the frame and block headers of a zstd file (RFC 8878, section 3.1), because the decoder gives no error codes.

const MAGIC = 0xfd2fb528
const SKIPPABLE_MAGIC = 0x184d2a50
const MAX_HEADER_BYTES = 18
const RLE_BLOCK = 1
/** Archivers pad their output to whole records, which are no larger than this in practice. */
const MAX_PADDING_BYTES = 1024 * 1024

export interface ZstdFrames {
  /** The file's length without the zeros that follow the last frame. Undefined if it does not end with a frame or those. */
  readonly length: number | undefined
  /** The largest window of any frame. */
  readonly windowBytes: number
  readonly needsDictionary: boolean
}

/** Returns `length` bytes from a position, with zeros past the end of the file. */
type Read = (at: number, length: number) => Buffer

/** Describes a file's frames up to the first that is malformed. */
export function zstdFramesOf(path: string): ZstdFrames {
  const file = openSync(path, 'r')
  try {
    return walk(fstatSync(file).size, (at, length) => {
      const bytes = Buffer.alloc(length)
      readSync(file, bytes, 0, length, at)
      return bytes
    })
  } finally {
    closeSync(file)
  }
}

function walk(size: number, read: Read): ZstdFrames {
  let [at, windowBytes, needsDictionary] = [0, 0, false]
  while (at < size) {
    const head = read(at, MAX_HEADER_BYTES)
    const magic = head.readUInt32LE(0)
    if (magic === MAGIC) {
      const header = headerOf(head)
      windowBytes = Math.max(windowBytes, header.windowBytes)
      needsDictionary ||= header.needsDictionary
      at = endOfBlocks(at + header.length, size, read) + header.checksumBytes
    } else if (magic >>> 4 === SKIPPABLE_MAGIC >>> 4) at += 8 + head.readUInt32LE(4)
    else break
  }
  const isPadded = at < size && size - at <= MAX_PADDING_BYTES && read(at, size - at).every(byte => byte === 0)
  return { length: isPadded || at === size ? at : undefined, windowBytes, needsDictionary }
}

function headerOf(head: Buffer) {
  const flags = head[4]!
  const isSingleSegment = (flags & 0x20) !== 0
  const idAt = isSingleSegment ? 5 : 6
  const sizeAt = idAt + [0, 1, 2, 4][flags & 3]!
  const length = sizeAt + [isSingleSegment ? 1 : 0, 2, 4, 8][flags >> 6]!
  const numberAt = (from: number, to: number): number =>
    head.subarray(from, to).reduceRight((sum, byte) => sum * 256 + byte, 0)
  return {
    length,
    // A frame with a single segment has no window size: its whole content is the window.
    windowBytes: isSingleSegment ? numberAt(sizeAt, length) : 2 ** (10 + (head[5]! >> 3)) * (1 + (head[5]! & 7) / 8),
    needsDictionary: numberAt(idAt, sizeAt) !== 0,
    checksumBytes: (flags & 4) === 0 ? 0 : 4,
  }
}

function endOfBlocks(start: number, size: number, read: Read): number {
  let at = start
  while (at < size) {
    const header = read(at, 3).readUIntLE(0, 3)
    // An empty block that is not the last means zeros in place of data, and stepping through those would take long.
    if (header === 0) return size
    at += 3 + (((header >> 1) & 3) === RLE_BLOCK ? 1 : header >> 3)
    if ((header & 1) === 1) break
  }
  return at
}
