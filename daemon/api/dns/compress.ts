import { type Answer, encode, type Question } from 'dns-packet'

/** Bytes before the first question (RFC 1035, 4.1.1). */
export const HEADER_BYTES = 12
/** The two high bits that mark a name compression pointer. The other 14 bits are the offset (RFC 1035, 4.1.4). */
const POINTER = 0xc000
const MAX_OFFSET = 0x3fff
/** The byte offset of an SRV record's target, which follows its type, class, TTL, length, priority, weight and port. */
const SRV_TARGET_OFFSET = 16

export interface Response {
  readonly id: number
  readonly flags: number
  readonly question: Question
  readonly answers: readonly Answer[]
  readonly authorities: readonly Answer[]
  readonly additionals: readonly Answer[]
}

/**
 * Encodes a response with name compression, which dns-packet does not support. SRV targets are written in full, as RFC
 * 2782 requires and Go's resolver used to enforce. A later name may still be a pointer to an SRV target.
 */
export function encodeCompressed({ id, flags, question, answers, authorities, additionals }: Response): Buffer {
  const head = encode({ type: 'response', id, flags, questions: [question] })
  const sections = [answers, authorities, additionals]
  for (const [index, { length }] of sections.entries()) head.writeUInt16BE(length, 6 + 2 * index)
  const offsets = new Map([[question.name, HEADER_BYTES]])
  const parts = [head]
  let size = head.byteLength
  for (const record of sections.flat()) {
    const [name, body] = [nameOf(record.name, offsets), bodyOf(record)]
    const target = size + name.byteLength + SRV_TARGET_OFFSET
    if (record.type === 'SRV' && target <= MAX_OFFSET) offsets.set(record.data.target, target)
    parts.push(name, body)
    size += name.byteLength + body.byteLength
  }
  return Buffer.concat(parts, size)
}

function nameOf(name: string, offsets: ReadonlyMap<string, number>): Buffer {
  const offset = name === '.' ? undefined : offsets.get(name)
  if (offset === undefined) return encode({ questions: [{ name, type: 'A' }] }).subarray(HEADER_BYTES, -4)
  const pointer = Buffer.allocUnsafe(2)
  pointer.writeUInt16BE(POINTER | offset)
  return pointer
}

/** Encodes a record without its name. Cached, because a response is encoded several times to find how much fits. */
function bodyOf(record: Answer): Buffer {
  if (record.type === 'A') return addressBody(record.data, record.ttl ?? 0)
  const body = bodies.get(record) ?? encode({ answers: [{ ...record, name: '.' }] }).subarray(HEADER_BYTES + 1)
  bodies.set(record, body)
  return body
}
const bodies = new WeakMap<Answer, Buffer>()

/**
 * Encodes an A record's type, class, TTL, length and address directly. Calling dns-packet for each of hundreds of
 * records would take most of a query's time.
 */
function addressBody(address: string, ttl: number): Buffer {
  const body = Buffer.from([0, 1, 0, 1, 0, 0, 0, 0, 0, 4, ...address.split('.').map(Number)])
  body.writeUInt32BE(ttl, 4)
  return body
}
