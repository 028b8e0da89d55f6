// Shamir's secret sharing with a threshold of two. The key is the value at 0 of a line over a prime field, and a host's
// share is the value at a point that its id gives. One share says nothing about the key.
import { createHmac } from 'node:crypto'
import { type Digest, type NodeId, sha256 } from '../../protocol/index.ts'

export const KEY_BYTES = 32
export const SHARE_BYTES = 66
const PRIME = 2n ** 521n - 1n

const numberOf = (bytes: Uint8Array): bigint => BigInt(`0x0${Buffer.from(bytes).toString('hex')}`)
const bytesOf = (value: bigint, length: number): Uint8Array =>
  Buffer.from(value.toString(16).padStart(2 * length, '0'), 'hex')
const pointOf = (node: NodeId): bigint => BigInt(`0x${sha256(Buffer.from(node))}`) + 1n
const modulo = (value: bigint): bigint => ((value % PRIME) + PRIME) % PRIME

function inverse(value: bigint): bigint {
  let [a, b, x, y] = [modulo(value), PRIME, 1n, 0n]
  while (a > 1n) [a, b, x, y] = [b % a, a, y - (b / a) * x, x]
  return modulo(x)
}

/** The slope follows from the key, so the shares that successive owners give out fit together. */
export function shareOf(key: Uint8Array, node: NodeId): Uint8Array {
  const halves = ['1', '2'].map(part => createHmac('sha512', key).update(`fleetd/key-share/${part}`).digest())
  return bytesOf(modulo(numberOf(key) + numberOf(Buffer.concat(halves)) * pointOf(node)), SHARE_BYTES)
}

/** Returns the key with this digest, if any two of the shares give it. */
export function keyFromShares(shares: ReadonlyMap<NodeId, Uint8Array>, digest: Digest): Uint8Array | undefined {
  const points = [...shares].map(([node, share]) => [pointOf(node), numberOf(share)] as const)
  for (const [at, [x1, y1]] of points.entries())
    for (const [x2, y2] of points.slice(at + 1)) {
      const key = bytesOf(modulo((y1 * x2 - y2 * x1) * inverse(x2 - x1)), KEY_BYTES)
      if (sha256(key) === digest) return key
    }
  return undefined
}
