import {
  type Answer,
  AUTHORITATIVE_ANSWER,
  decode,
  encode,
  type Packet,
  type Question,
  TRUNCATED_RESPONSE,
} from 'dns-packet'
import { type DnsResult, RCODE } from './answer.ts'
import { encodeCompressed, HEADER_BYTES } from './compress.ts'

/** The maximum size of a UDP response to a client without EDNS (RFC 1035, 4.2.1). */
const MIN_UDP_BYTES = 512
/**
 * The maximum response size per transport. The UDP limit of 1,232 bytes avoids IP fragmentation (DNS flag day 2020).
 * The limit on loopback is higher, because fragmentation is harmless there.
 */
const MAX_BYTES = { udp: 1232, 'local-udp': 8192, tcp: 65_535 }
export type Transport = keyof typeof MAX_BYTES
/** The maximum size of a query packet. It is ample, because a DNS name has at most 255 bytes. */
export const MAX_QUERY_BYTES = 1024
const QUERY_BITS = 0x0100 // The RD bit, which is copied into the response (RFC 1035, 4.1.1).

/** Builds the response to a query. Returns undefined if the packet is itself a response, too short or too long. */
export function respond(
  packet: Uint8Array,
  transport: Transport,
  find: (question: Question) => DnsResult,
): Uint8Array | undefined {
  // The QR flag, the high bit of the header's third byte, marks a packet as a response.
  if (packet.byteLength < HEADER_BYTES || packet.byteLength > MAX_QUERY_BYTES || (packet[2]! & 0x80) !== 0)
    return undefined
  const id = (packet[0]! << 8) | packet[1]!
  const opcode = (packet[2]! >> 3) & 0x0f
  const echoed = ((packet[2]! << 8) & QUERY_BITS) | AUTHORITATIVE_ANSWER
  const refuse = (rcode: number): Uint8Array => encode({ type: 'response', id, flags: (opcode << 11) | rcode })
  if (opcode !== 0) return refuse(RCODE.notImplemented)
  if (!hasQueryCounts(packet)) return refuse(RCODE.malformed)
  let query: Packet
  try {
    query = decode(Buffer.from(packet))
  } catch {
    return refuse(RCODE.malformed)
  }
  const question = query.questions?.[0]
  if (question === undefined || !roundTrips(packet, question)) return refuse(RCODE.malformed)
  const edns = query.additionals?.find(record => record.type === 'OPT')
  const found =
    question.class === 'IN' ? find(question) : { rcode: RCODE.refused, answers: [], additionals: [], authorities: [] }
  const accepted = Math.max(MIN_UDP_BYTES, edns !== undefined && 'udpPayloadSize' in edns ? edns.udpPayloadSize : 0)
  const limit = transport === 'tcp' ? MAX_BYTES.tcp : Math.min(MAX_BYTES[transport], accepted)
  const opt = edns === undefined ? [] : [edns0()]
  const made = (result: DnsResult, flags: number): Uint8Array =>
    encodeCompressed({
      ...result,
      id,
      flags: flags | found.rcode,
      question,
      additionals: [...result.additionals, ...opt],
    })
  const whole = made(found, echoed)
  if (whole.byteLength <= limit) return whole
  const truncated = transport !== 'tcp' && wantsTruncation(question, edns !== undefined) ? TRUNCATED_RESPONSE : 0
  const cut = (count: number): Uint8Array =>
    made(firstOf(found, count), echoed | (count < found.answers.length ? truncated : 0))
  let [fits, tooMany] = [0, found.answers.length + 1]
  while (tooMany - fits > 1) {
    const middle = (fits + tooMany) >> 1
    if (cut(middle).byteLength <= limit) fits = middle
    else tooMany = middle
  }
  return cut(fits)
}

/**
 * Whether to set the TC (truncated) bit on a partial answer. It is set except for A and AAAA queries with EDNS. The
 * exception is for HAProxy, which always uses EDNS and discards A and AAAA answers with TC without retrying, though it
 * accepts SRV answers with TC. Other clients handle the bit: nginx and glibc (both without EDNS) and Go retry over TCP,
 * and musl before 1.2.4 uses the partial answer.
 */
const wantsTruncation = ({ type }: Question, hasEdns: boolean): boolean => !hasEdns || (type !== 'A' && type !== 'AAAA')

/**
 * Trims a result to its `count` highest-ranked answers. Each SRV target keeps one additional address record, so that
 * HAProxy need not resolve every target separately.
 */
function firstOf({ rcode, answers, ranked = answers, additionals, authorities }: DnsResult, count: number): DnsResult {
  const kept = new Set(ranked.slice(0, count))
  const targets = new Set([...kept].flatMap(record => (record.type === 'SRV' ? [record.data.target] : [])))
  return {
    rcode,
    answers: answers.filter(record => kept.has(record)),
    additionals: additionals.filter(({ name }) => targets.delete(name)),
    authorities,
  }
}

/**
 * True if the header declares one question, no answers and at most two additional records (EDNS and a signature). The
 * decoder allocates memory according to these counts, so a tiny packet with huge counts could block the event loop for
 * tens of milliseconds.
 */
function hasQueryCounts(packet: Uint8Array): boolean {
  const [questions, answers, authorities, additionals] = [4, 6, 8, 10].map(at => (packet[at]! << 8) | packet[at + 1]!)
  return questions === 1 && answers === 0 && authorities === 0 && additionals! <= 2
}

/**
 * True if re-encoding the question gives the original bytes, which the response must repeat exactly. This fails for a
 * label that contains a dot or invalid UTF-8, but no name in the fleet has such a label. It also fails for a compressed
 * name, but a packet's first name may not be compressed.
 */
function roundTrips(packet: Uint8Array, question: Question): boolean {
  const written = encode({ type: 'query', questions: [question] }).subarray(HEADER_BYTES)
  return written.equals(packet.subarray(HEADER_BYTES, HEADER_BYTES + written.byteLength))
}

/** The OPT record that announces EDNS support (RFC 6891, 6.1.1). */
const edns0 = (): Answer => ({
  type: 'OPT',
  name: '.',
  udpPayloadSize: MAX_BYTES.udp,
  extendedRcode: 0,
  ednsVersion: 0,
  flags: 0,
  flag_do: false,
  options: [],
})
