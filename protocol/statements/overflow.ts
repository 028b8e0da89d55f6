// fleetd 0.3 refuses a record or health report with more than 16 layers or services, or over its size limit, but ignores
// unknown fields. So the rest travels compressed in `overflow`, and the statement stays within those limits.
import { deflateRawSync, inflateRawSync } from 'node:zlib'
import { decode, encode } from '../codec/codec.ts'
import { LIMITS } from '../limits.ts'

/** Each part is compressed by itself, so that a change in one layer leaves most of a report's bytes the same. */
const ITEMS_PER_PART = 28
const MAX_PARTS = 1 + Math.ceil(Math.max(LIMITS.layers, LIMITS.services) / ITEMS_PER_PART)
const LISTS = ['layers', 'services'] as const
/** The size from which a record's `network` is compressed too. No released fleetd reads it. */
const LARGE_NETWORK_BYTES = 1024
const MAX_VALUES = 8 * 1024

interface Lists {
  readonly layers?: readonly unknown[] | undefined
  readonly services?: readonly unknown[] | undefined
  readonly network?: unknown
}

/** Prepares a record or a health report for signing. One that fits is returned unchanged. */
export function packOverflow(body: Lists): object {
  const wire: Record<string, unknown> = { ...body }
  const parts: Record<string, unknown>[] = []
  // A record's services repeat the names and addresses in its network, so they compress best together.
  const perPart = body.layers === undefined ? LIMITS.services : ITEMS_PER_PART
  for (const key of LISTS) {
    const rest = body[key]?.slice(LIMITS.listedLayers) ?? []
    if (rest.length > 0) wire[key] = body[key]!.slice(0, LIMITS.listedLayers)
    for (let at = 0; at * perPart < rest.length; at++)
      parts[at] = { ...parts[at], [key]: rest.slice(at * perPart, (at + 1) * perPart) }
  }
  if (body.network !== undefined && encode(body.network).byteLength > LARGE_NETWORK_BYTES) {
    parts[0] = { network: body.network, ...parts[0] }
    delete wire.network
  }
  if (parts.length === 0) return body
  return { ...wire, overflow: parts.map(part => new Uint8Array(deflateRawSync(encode(part), { level: 9 }))) }
}

/** Reverses `packOverflow` on unvalidated input. An overflow that cannot be read is ignored, and hides no member. */
export function unpackOverflow(wire: unknown): unknown {
  const parts = (wire as { overflow?: unknown } | null)?.overflow
  if (!Array.isArray(parts) || parts.length > MAX_PARTS) return wire
  const body = { ...(wire as Record<string, unknown>) }
  try {
    let room = LIMITS.overflow
    for (const packed of parts) {
      const bytes = inflateRawSync(packed, { maxOutputLength: room })
      room -= bytes.byteLength
      const part = decode(bytes, LIMITS.overflow, MAX_VALUES) as Lists
      for (const key of LISTS) if (Array.isArray(part[key])) body[key] = [...(body[key] as unknown[]), ...part[key]]
      body.network ??= part.network
    }
  } catch {
    return wire
  }
  if (body.network === undefined) delete body.network
  return body
}
