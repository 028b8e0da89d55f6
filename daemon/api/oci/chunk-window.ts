import { CHUNK } from '../../../protocol/images/chunker.ts'

/** Part of an upload, in memory that the daemon shares with its chunker thread. */
export interface ChunkWindow {
  /** The data starts at offset CHUNK.max, which leaves room to prepend the previous window's unfinished chunk. */
  readonly memory: Uint8Array
  /**
   * A shared buffer that carries the unfinished chunk from one window to the next, so that the chunker thread can
   * continue without waiting for the main thread.
   */
  readonly carry: Uint8Array
}

const LENGTH_BYTES = 4
const bufferOf = ({ buffer, byteOffset, byteLength }: Uint8Array): Buffer => Buffer.from(buffer, byteOffset, byteLength)

/**
 * Copies bytes using `fill`, which does a plain memcpy. `set` and `copy` are slower on shared memory: they copy byte by
 * byte unless source and target have the same alignment.
 */
export function copyInto(target: Uint8Array, at: number, bytes: Uint8Array): void {
  if (bytes.byteLength > 0) bufferOf(target).fill(bytes, at, at + bytes.byteLength)
}

export function writeCarry(carry: Uint8Array, bytes: Uint8Array): void {
  bufferOf(carry).writeUInt32BE(bytes.byteLength)
  copyInto(carry, LENGTH_BYTES, bytes)
}

/** Returns the unfinished chunk left over from the previous window. The view is valid until the next `writeCarry`. */
export const readCarry = (carry: Uint8Array): Uint8Array =>
  carry.subarray(LENGTH_BYTES, LENGTH_BYTES + bufferOf(carry).readUInt32BE())

/** Returns this part of the upload, preceded by the unfinished chunk left over from the previous part. */
export function withCarry({ memory, carry }: ChunkWindow): Uint8Array {
  const carried = readCarry(carry)
  const start = CHUNK.max - carried.byteLength
  copyInto(memory, start, carried)
  return memory.subarray(start)
}
