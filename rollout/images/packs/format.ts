import { crc32 } from 'node:zlib'
import { CHUNK, type Digest } from '../../../protocol/index.ts'

/**
 * What is in a pack file: records one behind the other, and once nothing more is added a table of them, so that it can be opened without
 * being read. Numbers are unsigned, of 4 bytes and big-endian; checksums are CRC-32 (RFC 1952, section 8). That of a chunk may be
 * a peer's word: where it does not match, the digest decides (docs/decisions/0064).
 *
 *   record   head and the bytes of one chunk
 *   head     "FLC1", SHA-256 of the chunk, its length, `synced`, checksum of the chunk, checksum of the head up to here
 *   table    for each record that is good: SHA-256, offset, length; then their number, checksum of all before, "FLCTABLE"
 *   open     "FLC-OPEN" behind the last record of a pack that has no table: else the bytes of a chunk could pass for one. Zeros may follow, to the end of a block
 */
export const HEAD = 52
const RECORD = Buffer.from('FLC1')
const MARK = RECORD.readUInt32BE()
const ENTRY = 40
const TABLE = Buffer.from('FLCTABLE')
export const OPEN = Buffer.from('FLC-OPEN')
/** Bytes behind the entries of a table. */
export const TRAILER = 8 + TABLE.byteLength

export interface Head {
  readonly digest: Digest
  readonly length: number
  /** All of this file before here was on the disk when this record was written: it need not be looked at after a crash. */
  readonly synced: number
  readonly checksum: number
}

/** Where a record begins, and the length of its chunk. */
export interface Entry {
  readonly digest: Digest
  readonly offset: number
  readonly length: number
}

export const checksumOf = (bytes: Uint8Array): number => crc32(bytes)

/** What the head says of a chunk that lies behind its head in memory, as `readMany` leaves it. */
export const checksumBefore = ({ buffer, byteOffset }: Uint8Array): number =>
  new DataView(buffer).getUint32(byteOffset - HEAD + 44)

/** Through a DataView: what Buffer does to check its arguments takes longer than all the rest. */
export function writeHead(into: Buffer, at: number, { digest, length, synced, checksum }: Head): void {
  const view = new DataView(into.buffer, into.byteOffset + at, HEAD)
  view.setUint32(0, MARK)
  into.write(digest, at + 4, 'hex')
  view.setUint32(36, length)
  view.setUint32(40, synced)
  view.setUint32(44, checksum)
  view.setUint32(48, checksumOfHead(view))
}

/** Undefined where there is no head. */
export function readHead(from: Buffer, at: number): Head | undefined {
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

/** The next place, from `at` on, where a record can begin; -1 when there is none. */
export const nextRecord = (from: Buffer, at: number): number => from.indexOf(RECORD, at)

export function encodeTable(entries: readonly Entry[]): Buffer {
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

/** Bytes of the table that a file of this size ends in, from its last bytes; undefined when it does not end in one. */
export function tableSize(trailer: Buffer, fileSize: number): number | undefined {
  if (trailer.byteLength !== TRAILER || trailer.compare(TABLE, 0, TABLE.byteLength, 8) !== 0) return undefined
  const size = trailer.readUInt32BE(0) * ENTRY + TRAILER
  return size <= fileSize ? size : undefined
}

/** Undefined unless it is whole, and all that it names lies before it. */
export function decodeTable(table: Buffer, fileSize: number): Entry[] | undefined {
  const end = table.byteLength - TRAILER
  if (table.readUInt32BE(end + 4) !== crc32(table.subarray(0, end + 4))) return undefined
  const entries: Entry[] = []
  for (let at = 0; at < end; at += ENTRY) {
    const [offset, length] = [table.readUInt32BE(at + 32), table.readUInt32BE(at + 36)]
    if (length > CHUNK.max || offset + HEAD + length > fileSize - table.byteLength) return undefined
    entries.push({ digest: table.toString('hex', at, at + 32) as Digest, offset, length })
  }
  return entries
}
