/*
 * Converts between chunk bytes and bytes on the wire, since operators measure a rate limit at the network interface.
 * The overhead consists of the Ethernet, IP and TCP headers of each segment (with timestamps: RFC 7323, appendix A),
 * the TLS 1.3 overhead of each record (RFC 8446, 5.2) and the framing of the `part` message. Acknowledgements travel
 * the other way and are not counted.
 */
const PACKET = { head: 14 + 20 + 32, payload: 1_448 }
const RECORD = { head: 5 + 1 + 16, payload: 16_384 }
/** The frame length prefix plus the encoding of a `part` message. */
const MESSAGE_OVERHEAD_BYTES = 20

/** The size on the wire of a part with this payload. */
export function wireSize(bytes: number): number {
  const message = bytes + MESSAGE_OVERHEAD_BYTES
  const records = message + RECORD.head * Math.ceil(message / RECORD.payload)
  return records + PACKET.head * Math.ceil(records / PACKET.payload)
}

/**
 * Returns the largest payload size that fits in `wire` bytes. For sizes up to 128 KiB, the result may be an
 * underestimate, by at most one TLS record header.
 */
export function payloadOf(wire: number): number {
  const packets = Math.ceil(wire / (PACKET.head + PACKET.payload))
  return wire - PACKET.head * packets - RECORD.head * Math.ceil(wire / RECORD.payload) - MESSAGE_OVERHEAD_BYTES
}
