import * as z from 'zod'

/**
 * A Vivaldi network coordinate (Dabek et al., SIGCOMM 2004). The distance between two coordinates estimates the
 * round-trip time between their nodes. Lengths are in seconds, as in Serf.
 */
export interface Coordinate {
  /** The node's position in eight dimensions, each within +-10 seconds. */
  readonly vector: readonly number[]
  /** The relative error of this coordinate's estimates: 0 is exact, and 1.5 means no measurements yet. */
  readonly error: number
  /** An offset added to every estimate that involves this node (Lee et al., 2006). Ranges from -10 to 10. */
  readonly adjustment: number
  /** The latency of the node's access link, which every path shares. 0 to 10. */
  readonly height: number
}

export const COORDINATE_DIMENSIONS = 8
/** The maximum value of a coordinate's `error`, which is also its initial value. */
export const COORDINATE_ERROR_MAX = 1.5
/** The upper bound of a round trip and of each component of a coordinate, in seconds. */
export const COORDINATE_SPAN = 10

const FLOATS = COORDINATE_DIMENSIONS + 3
/**
 * The size of a packed coordinate: eleven big-endian 32-bit floats (44 bytes). Such a float stores a value of 10 ms
 * with nanosecond precision.
 */
export const COORDINATE_BYTES = 4 * FLOATS

/** Encodes a coordinate for the wire: vector, height, error, adjustment. */
export function packCoordinate({ vector, height, error, adjustment }: Coordinate): Uint8Array {
  const bytes = Buffer.alloc(COORDINATE_BYTES)
  let at = 0
  for (const value of [...vector, height, error, adjustment]) at = bytes.writeFloatBE(value, at)
  return bytes
}

/** Decodes an untrusted coordinate; undefined if the length is wrong or a number is out of range. */
export function unpackCoordinate(bytes: Uint8Array): Coordinate | undefined {
  if (bytes.byteLength !== COORDINATE_BYTES) return undefined
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const numbers: number[] = []
  for (let at = 0; at < COORDINATE_BYTES; at += 4) numbers.push(view.getFloat32(at))
  const vector = numbers.slice(0, COORDINATE_DIMENSIONS)
  const [height, error, adjustment] = numbers.slice(COORDINATE_DIMENSIONS) as [number, number, number]
  const coordinate = { vector, error, adjustment, height }
  return isSane(coordinate) ? coordinate : undefined
}

/** Whether a coordinate has the right shape and every number is in its range. */
export function isSane({ vector, error, adjustment, height }: Coordinate): boolean {
  return (
    vector.length === COORDINATE_DIMENSIONS &&
    vector.every(value => Math.abs(value) <= COORDINATE_SPAN) &&
    Math.abs(adjustment) <= COORDINATE_SPAN &&
    height >= 0 &&
    height <= COORDINATE_SPAN &&
    error >= 0 &&
    error <= COORDINATE_ERROR_MAX
  )
}

/**
 * A coordinate field of a statement or frame. Parsing does not unpack it, so that exactly the same bytes are signed and
 * sent.
 */
export const packedCoordinate = z.custom<Uint8Array>(
  value => value instanceof Uint8Array && unpackCoordinate(value) !== undefined,
  `expected a network coordinate of ${COORDINATE_BYTES} bytes with no out-of-range values`,
)
