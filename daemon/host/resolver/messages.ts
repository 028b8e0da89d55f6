// Parses only the DNS message fields that the resolver needs (RFC 1035, 4.1). The rest are forwarded unparsed.

const HEADER_BYTES = 12
const MAX_LABEL_BYTES = 63
const TYPE_AND_CLASS_BYTES = 4
/** An EDNS record starts with the root name and type 41. Its payload size and flags follow (RFC 6891, 6.1.2). */
const OPT = { start: '000029', fixedBytes: 9 }
const TYPE_A = 1
/** An A record up to its address: a pointer to the question's name, the type and class, a TTL of 0, and the length. */
const A_RECORD = 'c00c00010001000000000004'
const RESPONSE_BIT = 0x8000
const RECURSION_DESIRED_BIT = 0x0100
const RECURSION_AVAILABLE_BIT = 0x0080

export const RCODE = { failed: 2, refused: 5 } as const
export type Transport = 'udp' | 'tcp'

export interface Query {
  readonly packet: Buffer
  readonly transport: Transport
  /** The queried name, in lower case. */
  readonly name: string
  /** The last label of the queried name, in lower case. */
  readonly topLabel: string
  /** The offset at which the question section ends. */
  readonly end: number
}

/** Parses a DNS query. Returns undefined unless the packet is a query with exactly one question. */
export function parseQuery(packet: Buffer, transport: Transport): Query | undefined {
  if (packet.byteLength < HEADER_BYTES || isResponse(packet) || packet.readUInt16BE(4) !== 1) return undefined
  const labels: string[] = []
  let at = HEADER_BYTES
  for (let length = packet[at]; length !== 0; length = packet[at]) {
    if (length === undefined || length > MAX_LABEL_BYTES) return undefined
    labels.push(packet.toString('latin1', at + 1, at + 1 + length).toLowerCase())
    at += 1 + length
  }
  const end = at + 1 + TYPE_AND_CLASS_BYTES
  if (end > packet.byteLength) return undefined
  return { packet, transport, name: labels.join('.'), topLabel: labels.at(-1) ?? '', end }
}

const isResponse = (packet: Buffer): boolean => (packet.readUInt16BE(2) & RESPONSE_BIT) !== 0

export const isResponseTo = ({ packet }: Query, response: Buffer): boolean =>
  response.byteLength >= HEADER_BYTES && isResponse(response) && response.readUInt16BE(0) === packet.readUInt16BE(0)

/** Returns a cache key shared by equivalent queries. It ignores the id, letter case and EDNS options like cookies. */
export function cacheKeyOf({ packet, transport, end }: Query): string {
  const nameEnd = end - TYPE_AND_CLASS_BYTES
  const name = packet.toString('latin1', HEADER_BYTES, nameEnd).replace(/[A-Z]/g, letter => letter.toLowerCase())
  const hasEdns = packet.toString('hex', end).startsWith(OPT.start)
  const rest = packet.toString('latin1', nameEnd, hasEdns ? end + OPT.fixedBytes : undefined)
  return transport + packet.toString('latin1', 2, HEADER_BYTES) + name + rest
}

export const hasQuestion = (response: Buffer): boolean => response.readUInt16BE(4) > 0

export const hasAnswers = (response: Buffer): boolean => response.readUInt16BE(6) > 0

/** Whether the response is SERVFAIL or REFUSED, so that another name server should be tried. */
export const isFailure = (response: Buffer): boolean => Object.values<number>(RCODE).includes(response[3]! & 0x0f)

export function failure({ packet, end }: Query, rcode: number): Buffer {
  const response = Buffer.from(packet.subarray(0, end)).fill(0, 6, HEADER_BYTES)
  response.writeUInt16BE(RESPONSE_BIT | (packet.readUInt16BE(2) & RECURSION_DESIRED_BIT) | rcode, 2)
  return response
}

/** Answers for a name that has one IPv4 address, and no record of any other type. */
export function addressAnswer(query: Query, address: string): Buffer {
  const empty = addressedTo(query, failure(query, 0))
  if (query.packet.readUInt16BE(query.end - TYPE_AND_CLASS_BYTES) !== TYPE_A) return empty
  empty.writeUInt16BE(1, 6)
  return Buffer.concat([empty, Buffer.from(A_RECORD, 'hex'), Buffer.from(address.split('.').map(Number))])
}

/**
 * Copies a response, adjusting its id and the letter case of its question to match the query. Also sets the RA
 * (recursion available) bit, without which dig and nslookup would try the next server.
 */
export function addressedTo({ packet, end }: Query, response: Buffer): Buffer {
  const copy = Buffer.concat([packet.subarray(0, 2), response.subarray(2)])
  if (hasQuestion(copy)) packet.copy(copy, HEADER_BYTES, HEADER_BYTES, end)
  copy.writeUInt16BE(copy.readUInt16BE(2) | RECURSION_AVAILABLE_BIT, 2)
  return copy
}

/** Prefixes a message with its length, as DNS over TCP requires (RFC 1035, 4.2.2). */
export const framed = (message: Buffer): Buffer =>
  Buffer.concat([Buffer.from([message.byteLength >> 8, message.byteLength & 0xff]), message])

export async function* messagesOf(stream: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let held = Buffer.alloc(0)
  for await (const part of stream) {
    held = Buffer.concat([held, part])
    while (held.byteLength >= 2 && held.byteLength >= 2 + held.readUInt16BE(0)) {
      const end = 2 + held.readUInt16BE(0)
      yield held.subarray(2, end)
      held = held.subarray(end)
    }
  }
}
