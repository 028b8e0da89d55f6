import { FleetError } from '../../../protocol/errors.ts'
import { type ContentReader, readRange } from './reader.ts'

// Reads the headers of a tar (POSIX.1-2017 ustar and pax, and GNU long names) and skips the content between them. Tar
// libraries are not used because they cannot seek: unpacking compares each file with its old version, and must read the
// file again if they differ.

const BLOCK = 512
/** Size limit for a pax header or GNU long name, far above the longest valid path. */
const MAX_EXTENSION_BYTES = 64 * 1024
/** The maximum number of tar headers in an image, including extension headers. */
const MAX_HEADERS = 2_000_000

const TYPES = {
  '0': 'file',
  '\0': 'file',
  '1': 'link',
  '2': 'symlink',
  '3': 'character-device',
  '4': 'block-device',
  '5': 'directory',
  '6': 'fifo',
  '7': 'contiguous-file',
  x: 'pax',
  L: 'long-name',
  K: 'long-target',
} as const

export interface TarHeader {
  readonly type: (typeof TYPES)[keyof typeof TYPES]
  readonly name: string
  /** The target path, if the entry is a link. */
  readonly target: string
  readonly mode: number
  readonly mtimeSeconds: number
  /** The byte offset of the entry's content in the archive. */
  readonly offset: number
  readonly size: number
}

type Overrides = Partial<Pick<TarHeader, 'name' | 'target'>>

/** The offset at which an entry's padding ends. */
export const endOf = ({ offset, size }: TarHeader): number => offset + Math.ceil(size / BLOCK) * BLOCK

/**
 * Yields each entry's header, with its extension headers applied. `from` is 0 or the end of an entry. Throws `refused`
 * for an invalid archive.
 */
export async function* tarHeaders(reader: ContentReader, from = 0): AsyncGenerator<TarHeader> {
  const block = Buffer.alloc(BLOCK)
  let overrides: Overrides = {}
  for (let at = from, count = 0; at < reader.size;) {
    await fill(block, reader, at)
    at += BLOCK
    if (block[0] === 0 && block.every(byte => byte === 0)) continue
    if (++count > MAX_HEADERS) throw refused(`it has more than ${MAX_HEADERS} entries`)
    const header = headerOf(block, at)
    at = endOf(header)
    if (at > reader.size) throw truncated()
    if (isExtension(header.type)) overrides = { ...overrides, ...(await overridesOf(header, reader)) }
    else {
      yield { ...header, ...overrides }
      overrides = {}
    }
  }
}

const isExtension = (type: TarHeader['type']): boolean => type === 'pax' || type.startsWith('long-')

async function fill(into: Buffer, reader: ContentReader, offset: number): Promise<Buffer> {
  if (offset + into.byteLength > reader.size) throw truncated()
  await readRange(reader, { offset, size: into.byteLength }, (piece, position) => into.set(piece, position))
  return into
}

function headerOf(block: Buffer, offset: number): TarHeader {
  const size = numberIn(block, 124, 136, 'size')
  const flag = block.toString('latin1', 156, 157)
  const flagged = TYPES[flag as keyof typeof TYPES] as TarHeader['type'] | undefined
  if (flagged === undefined) throw refused(`it has an entry of unsupported type ${JSON.stringify(flag)}`)
  const base = textIn(block, 0, 100)
  // In old archives a trailing slash marks a directory.
  const type = flagged === 'file' && base.endsWith('/') ? 'directory' : flagged
  if (type !== flagged && size > 0) throw refused('a directory entry in its tar archive has a non-zero size')
  if (isExtension(type) && size > MAX_EXTENSION_BYTES)
    throw refused(`it has a name or an extended header of ${size} bytes, over the limit of ${MAX_EXTENSION_BYTES}`)
  if (size > 0 && !isExtension(type) && !type.endsWith('file'))
    throw refused('an entry in its tar archive has content but is not a regular file')
  if (checksumOf(block) !== numberIn(block, 148, 156, 'checksum'))
    throw refused('a header in its tar archive has a wrong checksum')
  // Read the path prefix only from ustar headers, because GNU headers use those bytes for other fields.
  const prefix = textIn(block, 257, 263) === 'ustar' ? textIn(block, 345, 500) : ''
  return {
    type,
    name: prefix === '' ? base : `${prefix}/${base}`,
    target: textIn(block, 157, 257),
    mode: numberIn(block, 100, 108, 'mode'),
    mtimeSeconds: numberIn(block, 136, 148, 'time'),
    offset,
    size,
  }
}

/** The sum of the bytes, with spaces in place of the checksum itself. */
function checksumOf(block: Buffer): number {
  let sum = 8 * 0x20
  for (let at = 0; at < 148; at++) sum += block[at]!
  for (let at = 156; at < BLOCK; at++) sum += block[at]!
  return sum
}

function textIn(bytes: Buffer, from: number, to: number): string {
  const end = bytes.indexOf(0, from)
  return end === from ? '' : bytes.toString('utf8', from, end < 0 ? to : Math.min(end, to))
}

/** Parses a numeric header field: octal digits, or base 256 if the high bit is set (GNU). */
function numberIn(block: Buffer, from: number, to: number, what: string): number {
  if (block[from] === 0x80) {
    const value = block.subarray(from + 1, to).reduce((sum, byte) => sum * 256 + byte, 0)
    if (Number.isSafeInteger(value)) return value
  } else {
    const digits = /^ *([0-7]*)[ \0]*$/.exec(block.toString('latin1', from, to))?.[1]
    if (digits !== undefined) return digits === '' ? 0 : Number.parseInt(digits, 8)
  }
  throw refused(`an entry in its tar archive has an invalid ${what}`)
}

async function overridesOf({ type, offset, size }: TarHeader, reader: ContentReader): Promise<Overrides> {
  const bytes = await fill(Buffer.alloc(size), reader, offset)
  if (type !== 'pax') return { [type === 'long-name' ? 'name' : 'target']: textIn(bytes, 0, size) }
  let overrides: Overrides = {}
  // Each record is `LENGTH KEY=VALUE` and a line feed.
  for (let at = 0; at < size;) {
    const [head = '', length = '0', key = ''] = /^(\d+) ([^=]*)=/.exec(bytes.toString('latin1', at, at + 256)) ?? []
    if (key === 'size' || key.startsWith('GNU.sparse'))
      throw refused(
        'an extended tar header changes the size of an entry (as for a sparse file), which is not supported',
      )
    if (Number(length) <= head.length) break
    const value = bytes.toString('utf8', at + head.length, at + Number(length) - 1)
    if (key === 'path') overrides = { ...overrides, name: value }
    if (key === 'linkpath') overrides = { ...overrides, target: value }
    at += Number(length)
  }
  return overrides
}

const refused = (why: string): FleetError => new FleetError('refused', `the image cannot be unpacked: ${why}`)
const truncated = (): FleetError => refused('its tar archive ends in the middle of an entry')
