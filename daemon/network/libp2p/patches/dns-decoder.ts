// dns-packet trusts the record counts in a header, so a 107-byte packet that claims 50,431 records takes 100 ms to
// decode. multicast-dns has no hook before decoding.
import packet from 'dns-packet'

/** The largest mDNS message, including IP and UDP headers (RFC 6762, section 17). */
const MAX_BYTES = 9_000
/** Minimum sizes in bytes of a DNS header, question and record (RFC 1035, section 4.1). */
const [HEADER, QUESTION, RECORD] = [12, 5, 11]

const decode = packet.decode

/** Rejects a packet that is oversized, or too short for its counts. multicast-dns reports the error as a warning. */
const guarded = (bytes: Buffer, offset?: number): packet.DecodedPacket => {
  if (bytes.byteLength > MAX_BYTES) throw new Error(`mDNS message of ${bytes.byteLength} bytes is too large`)
  const [questions, ...records] = [4, 6, 8, 10].map(at => bytes.readUInt16BE(at)) as [number, number, number, number]
  const least = HEADER + QUESTION * questions + RECORD * records.reduce((sum, count) => sum + count, 0)
  if (least > bytes.byteLength) throw new Error(`mDNS message of ${bytes.byteLength} bytes is truncated`)
  return decode(bytes, offset)
}
packet.decode = Object.assign(guarded, { bytes: 0 })
