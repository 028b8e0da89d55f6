import { FleetError } from '../../protocol/index.ts'

const BLOCK = 512
/** Size limit for a pax header or GNU long name, far above the longest valid path. */
const MAX_EXTENSION_BYTES = 64 * 1024
/** Limit on the tar headers in an image, including extension headers. */
const MAX_HEADERS = 2_000_000

/** Tar type flags (POSIX.1-2017 ustar, and GNU): regular files, extension headers, and entries without content. */
const FILES = ['0', '\0', '7']
const EXTENSIONS = ['x', 'L', 'K']
const EMPTY = ['1', '2', '3', '4', '5', '6']

/**
 * Passes a tar stream through, checking each header before the parser sees it. The parser buffers and trusts extension
 * headers, so this throws `refused` for one that is large, is global or overrides an entry's size. It also refuses
 * content in an entry whose type has none.
 */
export async function* guardTar(content: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  const header = Buffer.alloc(BLOCK)
  let headerBytes = 0
  let headers = 0
  /** Bytes left of the current entry, with padding, and the buffer for it if it is an extension header. */
  let left = 0
  let extension: { bytes: Buffer; filled: number } | undefined
  for await (const piece of content) {
    for (let at = 0; at < piece.byteLength; ) {
      if (left > 0) {
        const taken = Math.min(left, piece.byteLength - at)
        if (extension !== undefined) {
          const part = piece.subarray(at, at + Math.min(taken, extension.bytes.byteLength - extension.filled))
          extension.bytes.set(part, extension.filled)
          extension.filled += part.byteLength
        }
        at += taken
        left -= taken
        if (left === 0 && extension !== undefined) assertNoSizeOverride(extension.bytes)
        if (left === 0) extension = undefined
        continue
      }
      const taken = Math.min(BLOCK - headerBytes, piece.byteLength - at)
      header.set(piece.subarray(at, at + taken), headerBytes)
      at += taken
      headerBytes += taken
      if (headerBytes < BLOCK) continue
      headerBytes = 0
      if (header.every(byte => byte === 0)) continue
      headers += 1
      if (headers > MAX_HEADERS) throw refused(`it has more than ${MAX_HEADERS} entries`)
      const { size, extends: more } = inspect(header)
      left = Math.ceil(size / BLOCK) * BLOCK
      if (more && size > 0) extension = { bytes: Buffer.alloc(size), filled: 0 }
    }
    yield piece
  }
  if (left > 0 || headerBytes > 0) throw refused('it ends in the middle of an entry')
}

/** Returns the size of an entry's content, and whether the entry is an extension header. */
function inspect(header: Buffer): { size: number; extends: boolean } {
  const type = header.toString('latin1', 156, 157)
  const size = sizeIn(header.subarray(124, 136))
  if (EXTENSIONS.includes(type)) {
    if (size > MAX_EXTENSION_BYTES) throw refused(`it has a name or an extended header of ${size} bytes`)
    return { size, extends: true }
  }
  if (EMPTY.includes(type)) {
    if (size > 0) throw refused('an entry that is not a file has content')
    return { size, extends: false }
  }
  if (!FILES.includes(type)) throw refused(`it has an entry of unsupported type ${JSON.stringify(type)}`)
  // In old archives a trailing slash marks a directory, which must have no content.
  const name = header.toString('latin1', 0, 100).split('\0', 1)[0]!
  if (name.endsWith('/') && size > 0) throw refused('a directory has content')
  return { size, extends: false }
}

/** Parses a size field: octal digits, or base 256 if the high bit is set (GNU). */
function sizeIn(field: Buffer): number {
  if (field[0] === 0x80) {
    const size = field.subarray(1).reduce((sum, byte) => sum * 256 + byte, 0)
    if (Number.isSafeInteger(size)) return size
  } else {
    const digits = /^ *([0-7]*)[ \0]?/.exec(field.toString('latin1'))?.[1] ?? ''
    const rest = field.toString('latin1').trimStart().slice(digits.length)
    if (/^[ \0]*$/.test(rest)) return digits === '' ? 0 : Number.parseInt(digits, 8)
  }
  throw refused('an entry has an invalid size')
}

/** A pax record is `LENGTH KEY=VALUE`. A `size` record would override the size in the next entry's header. */
function assertNoSizeOverride(extension: Buffer): void {
  if (/(?:^|\n)\d+ (?:size|GNU\.sparse[^=]*)=/.test(extension.toString('latin1')))
    throw refused('an extended header changes the size of an entry')
}

const refused = (why: string): FleetError => new FleetError('refused', `the image cannot be unpacked: ${why}`)
