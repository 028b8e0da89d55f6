// Encodes the headers of the canonical tar: POSIX ustar, with a PAX header for a name that does not fit. Image digests
// depend on every byte, so the format must not change. The output matches tar-stream 3, which is not used here because
// it cannot encode a header outside a stream.

export const BLOCK_BYTES = 512
const NAME_BYTES = 100
const PREFIX_BYTES = 155
const MAX_OCTAL_SIZE = 8 ** 11 - 1

const TYPE_FLAGS = { file: '0', symlink: '2', directory: '5', pax: 'x' } as const
const OFFSETS = { mode: 100, size: 124, mtime: 136, checksum: 148, type: 156, linkname: 157, prefix: 345 } as const

/** The fields that are the same in every header: owner, group, magic and device, and a blank checksum. */
const TEMPLATE = Buffer.alloc(BLOCK_BYTES)
for (const offset of [108, 116, 329, 337]) TEMPLATE.write('000000 ', offset)
TEMPLATE.write('ustar\u000000', 257)
TEMPLATE.fill(' ', OFFSETS.checksum, OFFSETS.type)

export interface TarHeader {
  readonly type: keyof typeof TYPE_FLAGS
  /** Ends with a slash for a directory. */
  readonly name: string
  readonly linkname: string
  readonly mode: number
  readonly size: number
  readonly mtimeSeconds: number
}

export const padded = (bytes: number): number => Math.ceil(bytes / BLOCK_BYTES) * BLOCK_BYTES

/** The length of `encodeHeader(header)`. */
export function headerBytes(header: TarHeader): number {
  return nameStart(header) === undefined ? 2 * BLOCK_BYTES + padded(paxRecords(header).byteLength) : BLOCK_BYTES
}

export function encodeHeader(header: TarHeader): Buffer {
  const start = nameStart(header)
  if (start !== undefined) return ustarBlock(header, start)
  const records = paxRecords(header)
  const stub = { ...header, name: 'PaxHeader', linkname: header.linkname && 'PaxHeader' }
  return Buffer.concat([
    ustarBlock({ ...stub, type: 'pax', size: records.byteLength }, 0),
    records,
    Buffer.alloc(padded(records.byteLength) - records.byteLength),
    ustarBlock(stub, 0),
  ])
}

/** Returns the offset that splits a path into ustar's prefix and name fields; undefined if a PAX header is needed. */
function nameStart({ name, linkname }: TarHeader): number | undefined {
  if (Buffer.byteLength(name) !== name.length || Buffer.byteLength(linkname) > NAME_BYTES) return undefined
  if (name.length <= NAME_BYTES) return 0
  const slash = name.indexOf('/', name.length - NAME_BYTES - 1)
  return slash === -1 || slash > PREFIX_BYTES ? undefined : slash + 1
}

function ustarBlock({ type, name, linkname, mode, size, mtimeSeconds }: TarHeader, start: number): Buffer {
  const block = Buffer.from(TEMPLATE)
  block.write(name.slice(start))
  if (start > 0) block.write(name.slice(0, start - 1), OFFSETS.prefix)
  if (linkname !== '') block.write(linkname, OFFSETS.linkname)
  block[OFFSETS.type] = TYPE_FLAGS[type].charCodeAt(0)
  writeOctal(block, OFFSETS.mode, 6, mode)
  writeOctal(block, OFFSETS.mtime, 11, mtimeSeconds)
  if (size <= MAX_OCTAL_SIZE) writeOctal(block, OFFSETS.size, 11, size)
  else {
    // The size is too large for octal, so use GNU tar's base-256 form.
    block[OFFSETS.size] = 0x80
    block.writeBigUInt64BE(BigInt(size), OFFSETS.size + 4)
  }
  let checksum = 0
  for (let at = 0; at < BLOCK_BYTES; at++) checksum += block[at]!
  writeOctal(block, OFFSETS.checksum, 6, checksum)
  block[OFFSETS.type - 1] = 0
  return block
}

function writeOctal(block: Buffer, offset: number, digits: number, value: number): void {
  block.write(`${value.toString(8).padStart(digits, '0')} `, offset, 'latin1')
}

function paxRecords({ name, linkname }: TarHeader): Buffer {
  return Buffer.from(paxRecord('path', name) + (linkname === '' ? '' : paxRecord('linkpath', linkname)))
}

/** Formats a PAX record. It starts with its total length, including the digits of the length itself. */
function paxRecord(key: string, value: string): string {
  const rest = ` ${key}=${value}\n`
  const bytes = Buffer.byteLength(rest)
  return `${bytes + String(bytes + String(bytes).length).length}${rest}`
}
