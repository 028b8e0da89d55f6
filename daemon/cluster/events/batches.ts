import { createHash } from 'node:crypto'

// A journal segment is a sequence of batches. Each batch records how much of the segment had been fsynced so far. An
// invalid batch counts as corruption if it lies within the fsynced range recorded by a later valid batch, and as a torn
// write otherwise.

const MAGIC = Buffer.from([0xf1, 0x45, 0x76, 0x31])
const LENGTH = MAGIC.length
const SYNCED = LENGTH + 4
const CHECKSUM = SYNCED + 4
const HEADER = CHECKSUM + 32

/**
 * Frames a batch as: magic, body length, `synced` (the segment's fsynced bytes), checksum, body. The checksum is the
 * SHA-256 of the length, `synced` and the body.
 */
export function sealBatch(body: Uint8Array, synced: number): Buffer {
  const header = Buffer.alloc(HEADER)
  MAGIC.copy(header)
  header.writeUInt32BE(body.byteLength, LENGTH)
  header.writeUInt32BE(synced, SYNCED)
  checksum(header, body).copy(header, CHECKSUM)
  return Buffer.concat([header, body])
}

export interface JournalSegment {
  readonly bodies: readonly Uint8Array[]
  /** The offset at which the last valid batch ends. */
  readonly length: number
  /** True if the first invalid batch had been fsynced, which means corruption and not a torn write. */
  readonly damaged: boolean
}

/** Reads a segment's batches up to the first invalid one. */
export function readBatches(content: Buffer): JournalSegment {
  const bodies: Uint8Array[] = []
  let at = 0
  for (let body = batchAt(content, at); body !== undefined; body = batchAt(content, at)) {
    bodies.push(body)
    at += HEADER + body.byteLength
  }
  return { bodies, length: at, damaged: wasSynced(content, at) }
}

function batchAt(content: Buffer, at: number): Uint8Array | undefined {
  if (content.length < at + HEADER || content.compare(MAGIC, 0, MAGIC.length, at, at + MAGIC.length) !== 0)
    return undefined
  const header = content.subarray(at, at + HEADER)
  const end = at + HEADER + header.readUInt32BE(LENGTH)
  if (content.length < end) return undefined
  const body = content.subarray(at + HEADER, end)
  return checksum(header, body).equals(header.subarray(CHECKSUM)) ? new Uint8Array(body) : undefined
}

function wasSynced(content: Buffer, bad: number): boolean {
  for (let at = content.indexOf(MAGIC, bad + 1); at >= 0; at = content.indexOf(MAGIC, at + 1))
    if (batchAt(content, at) !== undefined && content.readUInt32BE(at + SYNCED) > bad) return true
  return false
}

const checksum = (header: Buffer, body: Uint8Array): Buffer =>
  createHash('sha256').update(header.subarray(LENGTH, CHECKSUM)).update(body).digest()
