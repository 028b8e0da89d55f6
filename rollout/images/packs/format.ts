import { crc32 } from 'node:zlib'
import { CHUNK, type Digest } from '../../../protocol/index.ts'

/**
 * The pack file format: a sequence of records and, once the pack is full, a table that lets it be opened without a
 * scan. Numbers are 4-byte unsigned big-endian. Checksums are CRC-32 (RFC 1952, section 8). A chunk's checksum may
 * have come from a peer, so a chunk that fails its checksum counts as damaged only if its digest is wrong too.
 *
 *   record   head, then the bytes of one chunk
 *   head     "FLC1", the chunk's SHA-256, its length, `synced`, the chunk's checksum, the checksum of the head so far
 *   table    per valid record: SHA-256, offset, length; then their count, the checksum of the table so far, "FLCTABLE"
 *   open     "FLC-OPEN" ends a pack that has no table, so that chunk data is not mistaken for a table. Zeros may
 *            follow, up to the end of a block.
 */
export const HEAD = 52
export const recordSize = (length: number): number => HEAD + length
const RECORD = Buffer.from('FLC1')
const MARK = RECORD.readUInt32BE()
const ENTRY = 40
const TABLE = Buffer.from('FLCTABLE')
export const OPEN = Buffer.from('FLC-OPEN')
/** Size of the fields that follow a table's entries. */
export const TRAILER = 8 + TABLE.byteLength

export interface RecordHead {
  readonly digest: Digest
  readonly length: number
  /**
   * How much of the file had been synced when this record was written. Recovery need not verify data before this
   * offset.
   */
  readonly synced: number
  readonly checksum: number
}

/** A table entry: the record's offset and the length of its chunk. */
export interface PackEntry {
  readonly digest: Digest
  readonly offset: number
  readonly length: number
}

export const checksumOf = (bytes: Uint8Array): number => crc32(bytes)

/** Returns the checksum of a chunk read by `readMany`, from the record header just before it in the buffer. */
export const checksumBefore = ({ buffer, byteOffset }: Uint8Array): number =>
  new DataView(buffer).getUint32(byteOffset - HEAD + 44)

/** Writes a record header. It uses a DataView, because Buffer's argument checks would dominate the cost. */
export function writeHead(into: Buffer, at: number, { digest, length, synced, checksum }: RecordHead): void {
  const view = new DataView(into.buffer, into.byteOffset + at, HEAD)
  view.setUint32(0, MARK)
  into.write(digest, at + 4, 'hex')
  view.setUint32(36, length)
  view.setUint32(40, synced)
  view.setUint32(44, checksum)
  view.setUint32(48, checksumOfHead(view))
}

/** Parses the record header at offset `at`. Returns undefined if it is invalid. */
export function readHead(from: Buffer, at: number): RecordHead | undefined {
  if (from.byteLength - at < HEAD) return undefined
  const view = new DataView(from.buffer, from.byteOffset + at, HEAD)
  const length = view.getUint32(36)
  if (view.getUint32(0) !== MARK || view.getUint32(48) !== checksumOfHead(view) || length > CHUNK.max) return undefined
  return {
    digest: from.toString('hex', at + 4, at + 36) as Digest,
    length,
    synced: view.getUint32(40),
    checksum: view.getUint32(44),
  }
}

const checksumOfHead = ({ buffer, byteOffset }: DataView): number => crc32(new Uint8Array(buffer, byteOffset, 48))

/** The offset of the next record marker from `at` on, or -1. */
export const nextRecord = (from: Buffer, at: number): number => from.indexOf(RECORD, at)

export function encodeTable(entries: readonly PackEntry[]): Buffer {
  const bytes = Buffer.alloc(entries.length * ENTRY + TRAILER)
  let at = 0
  for (const { digest, offset, length } of entries) {
    bytes.write(digest, at, 'hex')
    bytes.writeUInt32BE(offset, at + 32)
    bytes.writeUInt32BE(length, at + 36)
    at += ENTRY
  }
  bytes.writeUInt32BE(entries.length, at)
  bytes.writeUInt32BE(crc32(bytes.subarray(0, at + 4)), at + 4)
  TABLE.copy(bytes, at + 8)
  return bytes
}

/** The size of a pack's table, given the file's last bytes. Undefined if the file does not end in a table. */
export function tableSize(trailer: Buffer, fileSize: number): number | undefined {
  if (trailer.byteLength !== TRAILER || trailer.compare(TABLE, 0, TABLE.byteLength, 8) !== 0) return undefined
  const size = trailer.readUInt32BE(0) * ENTRY + TRAILER
  return size <= fileSize ? size : undefined
}

/** Decodes a pack's table. Returns undefined if the checksum is wrong or an entry points past the record area. */
export function decodeTable(table: Buffer, fileSize: number): PackEntry[] | undefined {
  const end = table.byteLength - TRAILER
  if (table.readUInt32BE(end + 4) !== crc32(table.subarray(0, end + 4))) return undefined
  const entries: PackEntry[] = []
  for (let at = 0; at < end; at += ENTRY) {
    const [offset, length] = [table.readUInt32BE(at + 32), table.readUInt32BE(at + 36)]
    if (length > CHUNK.max || offset + HEAD + length > fileSize - table.byteLength) return undefined
    entries.push({ digest: table.toString('hex', at, at + 32) as Digest, offset, length })
  }
  return entries
}
