import { CHUNK } from '../../../protocol/chunker.ts'

/** Part of an upload, in memory that the daemon shares with its chunker thread. */
export interface ChunkWindow {
  /** The data starts at CHUNK.max. Before it lies room for the unfinished chunk of the previous window. */
  readonly memory: Uint8Array
  /** Passes that chunk from each window of an upload to the next, so that the thread need not wait for the daemon. */
  readonly carry: Uint8Array
}

const LENGTH_BYTES = 4
const bufferOf = ({ buffer, byteOffset, byteLength }: Uint8Array): Buffer => Buffer.from(buffer, byteOffset, byteLength)

/** `fill` is a plain memcpy. `set` and `copy` move shared memory byte by byte unless both sides are aligned alike. */
export function copyInto(target: Uint8Array, at: number, bytes: Uint8Array): void {
  if (bytes.byteLength > 0) bufferOf(target).fill(bytes, at, at + bytes.byteLength)
}

export function writeCarry(carry: Uint8Array, bytes: Uint8Array): void {
  bufferOf(carry).writeUInt32BE(bytes.byteLength)
  copyInto(carry, LENGTH_BYTES, bytes)
}

/** A view, which the next `writeCarry` changes. */
export const readCarry = (carry: Uint8Array): Uint8Array =>
  carry.subarray(LENGTH_BYTES, LENGTH_BYTES + bufferOf(carry).readUInt32BE())

/** The carried bytes followed by the window's data. */
export function withCarry({ memory, carry }: ChunkWindow): Uint8Array {
  const carried = readCarry(carry)
  const start = CHUNK.max - carried.byteLength
  copyInto(memory, start, carried)
  return memory.subarray(start)
}
