import {
  CHUNK,
  type Digest,
  decode,
  encode,
  FleetError,
  LIMITS,
  PIECE,
  PIECE_NAME_BYTES,
  SALT_BYTES,
  SHORT_NAME_BYTES,
} from '../../../protocol/index.ts'
import { COMPRESSIONS, type Compression } from './compression.ts'

/** The swarm's network services: an RPC for an image's metadata, and a channel for its chunks. */
export const SERVICE = { describe: 'image', chunks: 'chunks' } as const

/** Messages on a chunk channel. The downloader starts with `open`, and the sender answers with `bitmap`. */
export type SwarmMessage =
  /**
   * Starts a download. `accepts` lists optional encodings; by default, chunks are sent singly, whole and uncompressed.
   */
  | { readonly type: 'open'; readonly image: Digest; readonly accepts: readonly Accepted[] }
  /**
   * A bitmap of the sender's chunks, which is empty for an unknown image. `patches` is true if the sender accepts delta
   * hints (`like` messages).
   */
  | { readonly type: 'bitmap'; readonly has: Uint8Array; readonly patches: boolean }
  | { readonly type: 'has'; readonly indexes: readonly number[] }
  /**
   * Requests chunks. `firstCopy` asks only for chunks not yet sent to any other peer. `isBusy` says that the downloader
   * is short of processor time. Older senders ignore these flags.
   */
  | {
      readonly type: 'request'
      readonly indexes: readonly number[]
      readonly firstCopy?: boolean
      readonly isBusy?: boolean
    }
  /** Declines a `firstCopy` request for these chunks, because they were already sent to other peers. */
  | { readonly type: 'given'; readonly indexes: readonly number[] }
  | { readonly type: 'cancel'; readonly indexes: readonly number[] }
  /**
   * One chunk or, if the peer accepts `runs`, several consecutive chunks, whose lengths are in the image's index.
   * `checksums` optionally holds each chunk's CRC-32 (4 bytes, big-endian), to save the receiver from computing it. The
   * receiver must still verify the digests.
   */
  | { readonly type: 'chunk'; readonly index: number; readonly bytes: Uint8Array; readonly checksums?: Uint8Array }
  /** A compressed chunk. Sent only if the peer accepts this compression. */
  | { readonly type: 'packed'; readonly index: number; readonly packing: Compression; readonly bytes: Uint8Array }
  /** A delta hint, sent before a request: salted hashes of pieces of local data that resembles the chunk. */
  | { readonly type: 'like'; readonly index: number; readonly salt: Uint8Array; readonly names: Uint8Array }
  /**
   * A chunk encoded as a delta against the data that a hint described. `length` is the patch's uncompressed size, or 0
   * if the patch is not compressed.
   */
  | { readonly type: 'patch'; readonly index: number; readonly length: number; readonly bytes: Uint8Array }
  | { readonly type: 'refused'; readonly index: number }
  /** A fragment of an encoded message; `last` marks the final one. Sent only if the peer accepts parts. */
  | { readonly type: 'part'; readonly last: boolean; readonly bytes: Uint8Array }
  /** Flow control from the downloader: the sender may send `bytes` more in `part` messages. null lifts the limit. */
  | { readonly type: 'credit'; readonly bytes: number | null }

/** An optional encoding for chunks. */
export type Accepted = Compression | 'parts' | 'runs'

/** The largest payload of one `chunk` message. */
export const MAX_RUN_BYTES = 512 * 1024

/** The encodings that this version accepts. */
export const ACCEPTS: readonly Accepted[] = [...COMPRESSIONS, 'parts', 'runs']

/**
 * The size limit for the hashes in one `like` message, which describe data that the requester already has. They may
 * cover twice as much data as the largest chunk.
 */
export const MAX_HINT_BYTES = ((2 * CHUNK.max) / PIECE.min + 2) * PIECE_NAME_BYTES

/** The maximum number of unanswered `like` messages (requests to send a chunk as a patch) per channel. */
export const MAX_HINTS = 256

/** The maximum number of chunk indexes in one message. */
export const MAX_INDEXES = 65_536

const isIndexes = (value: unknown): value is number[] =>
  Array.isArray(value) && value.length <= MAX_INDEXES && value.every(index => Number.isInteger(index) && index >= 0)

const isDigest = (value: unknown): value is Digest => typeof value === 'string' && /^[0-9a-f]{64}$/.test(value)

const isOf = (value: unknown, length: number): value is Uint8Array =>
  value instanceof Uint8Array && value.byteLength === length

const isNames = (value: unknown): value is Uint8Array =>
  value instanceof Uint8Array && value.byteLength <= MAX_HINT_BYTES && value.byteLength % PIECE_NAME_BYTES === 0

/** Validates a patch length, which may not exceed the frame size. */
const isLength = (value: unknown): value is number =>
  Number.isInteger(value) && (value as number) >= 0 && (value as number) <= LIMITS.channelFrame

const isCompression = (value: unknown): value is Compression => COMPRESSIONS.includes(value as Compression)

/** Filters a peer's `accepts` list to the encodings that this version knows. */
const knownOf = (value: unknown): Accepted[] =>
  Array.isArray(value) ? ACCEPTS.filter(known => value.includes(known)) : []

export function encodeMessage(message: SwarmMessage): Uint8Array {
  switch (message.type) {
    case 'open':
      return encode([message.type, message.image, [...message.accepts]])
    case 'bitmap':
      return encode([message.type, message.has, message.patches])
    case 'like':
      return encode([message.type, message.index, message.salt, message.names])
    case 'patch':
      return encode([message.type, message.index, message.length, message.bytes])
    case 'request':
      if (message.isBusy) return encode([message.type, message.indexes, message.firstCopy === true, true])
      return encode([message.type, message.indexes, ...(message.firstCopy ? [true] : [])])
    case 'has':
    case 'given':
    case 'cancel':
      return encode([message.type, message.indexes])
    case 'chunk':
      return encode([message.type, message.index, message.bytes, ...(message.checksums ? [message.checksums] : [])])
    case 'packed':
      return encode([message.type, message.index, message.packing, message.bytes])
    case 'refused':
      return encode([message.type, message.index])
    case 'part':
      return encode([message.type, message.last, message.bytes])
    case 'credit':
      return encode([message.type, message.bytes])
    default:
      return message satisfies never
  }
}

/**
 * The size of the msgpack bytes before a run of chunks: a four-element array header, the string "chunk", the chunk
 * index and the payload length.
 */
export const RUN_HEAD_BYTES = 1 + 6 + 5 + 5
/** The size of the msgpack bytes after a run of chunks: a length header, then one checksum per chunk. */
export const runTail = (chunks: number): number => 5 + 4 * chunks

const RUN_BEGINS = Buffer.from('\x94\xa5chunk\xce', 'latin1')
const BIN_32 = 0xc6

/**
 * Encodes a `chunk` message in place, without copying. Overwrites RUN_HEAD_BYTES before `bytes` and `runTail` bytes
 * after, which the caller must have reserved.
 */
export function encodeRunInPlace(index: number, bytes: Uint8Array, checksums: readonly number[]): Uint8Array {
  const end = RUN_HEAD_BYTES + bytes.byteLength
  const frame = Buffer.from(bytes.buffer, bytes.byteOffset - RUN_HEAD_BYTES, end + runTail(checksums.length))
  frame.set(RUN_BEGINS)
  frame.writeUInt32BE(index, 8)
  frame[12] = BIN_32
  frame.writeUInt32BE(bytes.byteLength, 13)
  frame[end] = BIN_32
  let at = frame.writeUInt32BE(4 * checksums.length, end + 1)
  for (const checksum of checksums) at = frame.writeUInt32BE(checksum, at)
  return frame
}

/** Decodes the output of `encodeRunInPlace`, four times faster than msgpack. Returns undefined for any other frame. */
function decodeRun(frame: Uint8Array): SwarmMessage | undefined {
  if (frame.byteLength < RUN_HEAD_BYTES + runTail(0) || frame.byteLength > LIMITS.channelFrame) return undefined
  for (let at = 0; at < RUN_BEGINS.byteLength; at++) if (frame[at] !== RUN_BEGINS[at]) return undefined
  const view = new DataView(frame.buffer, frame.byteOffset, frame.byteLength)
  const end = RUN_HEAD_BYTES + view.getUint32(13)
  const checksumsAt = end + runTail(0)
  if (frame[12] !== BIN_32 || checksumsAt > frame.byteLength || frame[end] !== BIN_32) return undefined
  if (checksumsAt + view.getUint32(end + 1) !== frame.byteLength) return undefined
  return {
    type: 'chunk',
    index: view.getUint32(8),
    bytes: frame.subarray(RUN_HEAD_BYTES, end),
    checksums: frame.subarray(checksumsAt),
  }
}

/** Decodes a chunk channel message. Throws `corrupt` or `too-large` on an invalid frame. */
export function decodeMessage(frame: Uint8Array): SwarmMessage {
  const run = decodeRun(frame)
  if (run !== undefined) return run
  const raw = decode(frame, LIMITS.channelFrame)
  if (Array.isArray(raw)) {
    const [type, first, second, third] = raw as unknown[]
    if (type === 'chunk' && Number.isInteger(first) && second instanceof Uint8Array)
      return { type, index: first as number, bytes: second, ...(third instanceof Uint8Array && { checksums: third }) }
    if (type === 'packed' && Number.isInteger(first) && isCompression(second) && third instanceof Uint8Array)
      return { type, index: first as number, packing: second, bytes: third }
    if (type === 'request' && isIndexes(first))
      return { type, indexes: first, firstCopy: second === true, ...(third === true && { isBusy: true }) }
    if ((type === 'has' || type === 'given' || type === 'cancel') && isIndexes(first)) return { type, indexes: first }
    if (type === 'bitmap' && first instanceof Uint8Array) return { type, has: first, patches: second === true }
    if (type === 'like' && Number.isInteger(first) && isOf(second, SALT_BYTES) && isNames(third))
      return { type, index: first as number, salt: second, names: third }
    if (type === 'patch' && Number.isInteger(first) && isLength(second) && third instanceof Uint8Array)
      return { type, index: first as number, length: second, bytes: third }
    if (type === 'part' && typeof first === 'boolean' && second instanceof Uint8Array)
      return { type, last: first, bytes: second }
    if (type === 'credit' && (first === null || (Number.isSafeInteger(first) && (first as number) >= 0)))
      return { type, bytes: first as number | null }
    if (type === 'refused' && Number.isInteger(first)) return { type, index: first as number }
    if (type === 'open' && isDigest(first)) return { type, image: first, accepts: knownOf(second) }
  }
  throw new FleetError('corrupt', 'malformed chunk transfer message')
}

/** An index is sent in parts of this size, which fit one RPC response. */
export const INDEX_PART_BYTES = LIMITS.rpcMessage - 128 * 1024

/** The number of abbreviated chunk digests that fit in one index part. */
export const SHORT_NAMES_PER_PART = Math.floor(INDEX_PART_BYTES / SHORT_NAME_BYTES)
/** The maximum number of index ranges in one request. */
export const MAX_RUNS = 512

/** Requests an image's manifest, its endorsement and one part of its index. */
export interface ManifestRequest {
  readonly image: Digest
  /** Part i starts at byte i * INDEX_PART_BYTES of the index or, with `short`, at chunk i * SHORT_NAMES_PER_PART. */
  readonly part: number
  /** Asks for abbreviated chunk digests instead of full index entries. Older peers ignore the flag. */
  readonly short: boolean
  /**
   * Requests these ranges of index entries instead of a numbered part, up to INDEX_PART_BYTES in total. Use it only
   * with peers that support `short`.
   */
  readonly runs: readonly (readonly [first: number, count: number])[]
  /**
   * Abbreviated digests of the caller's images, offered as bases for a delta-encoded index. Older peers ignore them.
   */
  readonly bases?: Uint8Array | undefined
}

/** A peer's response with image metadata. Untrusted until verified. */
export interface ManifestResponse {
  readonly manifest: Uint8Array
  readonly endorsement: Uint8Array
  readonly part: Uint8Array
  /** Whether `part` holds abbreviated chunk digests. */
  readonly short: boolean
  /** If set, `part` holds the whole index, delta-encoded against the index of the image with this digest. */
  readonly base?: Digest | undefined
}

export const encodeManifestRequest = ({ image, part, short, runs, bases }: ManifestRequest): Uint8Array =>
  encode(runs.length > 0 || short ? [image, part, short, runs.flat(), ...(bases ? [bases] : [])] : [image, part])

/** Decodes a manifest request. Throws `corrupt` or `too-large` if it is invalid. */
export function decodeManifestRequest(body: Uint8Array): ManifestRequest {
  const raw = decode(body, 256 + 2 * 9 * MAX_RUNS)
  const [image, part, short, numbers = [], bases] = Array.isArray(raw) ? (raw as unknown[]) : []
  if (
    !isDigest(image) ||
    !Number.isSafeInteger(part) ||
    (part as number) < 0 ||
    !isIndexes(numbers) ||
    numbers.length % 2 > 0 ||
    numbers.length > 2 * MAX_RUNS
  )
    throw new FleetError('corrupt', 'malformed image manifest request')
  const runs = Array.from({ length: numbers.length / 2 }, (_, at) => [numbers[2 * at]!, numbers[2 * at + 1]!] as const)
  return { image, part: part as number, short: short === true, runs, ...(bases instanceof Uint8Array && { bases }) }
}

export const encodeManifestResponse = ({ manifest, endorsement, part, short, base }: ManifestResponse): Uint8Array =>
  encode([manifest, endorsement, part, ...(base ? [short, base] : short ? [true] : [])])

/** Decodes a manifest response. Throws `corrupt` or `too-large` if it is invalid. */
export function decodeManifestResponse(body: Uint8Array): ManifestResponse {
  const raw = decode(body, LIMITS.rpcMessage)
  const [manifest, endorsement, part, short, base] = Array.isArray(raw) ? (raw as unknown[]) : []
  const isBytes = (value: unknown): value is Uint8Array => value instanceof Uint8Array
  if (!isBytes(manifest) || !isBytes(endorsement) || !isBytes(part) || part.byteLength > INDEX_PART_BYTES)
    throw new FleetError('corrupt', 'malformed image manifest response')
  return { manifest, endorsement, part, short: short === true, ...(isDigest(base) && { base }) }
}
