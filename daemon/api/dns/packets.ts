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

/**
 * UDP response sizes: the limit without EDNS (RFC 1035, 4.2.1), and the largest that avoids fragmentation (DNS flag day
 * 2020).
 */
const UDP_SIZE = { min: 512, max: 1232 }
/** The largest query packet that is parsed. A name has at most 255 bytes. */
export const MAX_QUERY_BYTES = 1024
/** Bytes before the first question (RFC 1035, 4.1.1). */
const HEADER_BYTES = 12
const QUERY_BITS = 0x0100 // The RD bit, which is copied into the response (RFC 1035, 4.1.1).

/** Builds the response to a packet. Returns undefined for responses, and for packets that are too short or too long. */
export function respond(
  packet: Uint8Array,
  transport: 'udp' | 'tcp',
  find: (question: Question) => DnsResult,
): Uint8Array | undefined {
  // QR is the first bit of the header's third byte.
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
  const limit =
    transport === 'tcp'
      ? 65_535
      : Math.min(
          UDP_SIZE.max,
          Math.max(UDP_SIZE.min, edns !== undefined && 'udpPayloadSize' in edns ? edns.udpPayloadSize : 0),
        )
  const made = (change: Partial<DnsResult>, flags: number): Uint8Array => {
    const { answers, additionals, authorities } = { ...found, ...change }
    const opt = edns === undefined ? [] : [edns0()]
    return encode({
      type: 'response',
      id,
      flags: flags | found.rcode,
      questions: [question],
      answers: [...answers],
      authorities: [...authorities],
      additionals: [...additionals, ...opt],
    })
  }
  const whole = made({}, echoed)
  if (whole.byteLength <= limit) return whole
  // Dropping additional records does not count as truncation (RFC 2181, 9).
  const bare = made({ additionals: [] }, echoed)
  if (bare.byteLength <= limit) return bare
  // Send as many answers as fit, because not every client retries over TCP.
  const cut = (count: number): Uint8Array =>
    made({ answers: found.answers.slice(0, count), additionals: [], authorities: [] }, echoed | TRUNCATED_RESPONSE)
  let [fits, tooMany] = [0, found.answers.length]
  while (tooMany - fits > 1) {
    const middle = (fits + tooMany) >> 1
    if (cut(middle).byteLength <= limit) fits = middle
    else tooMany = middle
  }
  return cut(fits)
}

/**
 * True if the header declares one question, no answers and at most two additional records (EDNS and a signature). The
 * decoder allocates by these counts, so a tiny packet with huge counts could block it for tens of milliseconds.
 */
function hasQueryCounts(packet: Uint8Array): boolean {
  const [questions, answers, authorities, additionals] = [4, 6, 8, 10].map(at => (packet[at]! << 8) | packet[at + 1]!)
  return questions === 1 && answers === 0 && authorities === 0 && additionals! <= 2
}

/**
 * True if the question encodes back to the same bytes, as the response must repeat it. This fails for a label with a
 * dot or invalid UTF-8, which no fleet name has, and for a compressed name, which is invalid in first position.
 */
function roundTrips(packet: Uint8Array, question: Question): boolean {
  const written = encode({ type: 'query', questions: [question] }).subarray(HEADER_BYTES)
  return written.equals(packet.subarray(HEADER_BYTES, HEADER_BYTES + written.byteLength))
}

/** The OPT record that announces EDNS support (RFC 6891, 6.1.1). */
const edns0 = (): Answer => ({
  type: 'OPT',
  name: '.',
  udpPayloadSize: UDP_SIZE.max,
  extendedRcode: 0,
  ednsVersion: 0,
  flags: 0,
  flag_do: false,
  options: [],
})
