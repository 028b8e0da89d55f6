import packet from 'dns-packet'
import { base58btc } from 'multiformats/bases/base58'
import type { Random } from '../../../protocol/index.ts'
import { foreignKey, mutated, noise, oneOf } from './inputs.ts'
import { newIdentity } from './noise.ts'
import { join, prefixed, prefixed16, repeated } from './wire.ts'

const MAX_BYTES = 9_000

export const announcement = (tag: string, addresses: readonly string[]): Buffer =>
  packet.encode({
    type: 'response',
    answers: [
      { name: tag, type: 'PTR', ttl: 120, data: `peer.${tag}` },
      { name: `peer.${tag}`, type: 'TXT', ttl: 120, data: addresses.map(address => `dnsaddr=${address}`) },
    ],
  })

const header = (questions: number, answers: number): Buffer =>
  join([0, 0, 0x84, 0, questions >> 8, questions & 0xff, answers >> 8, answers & 0xff, 0, 0, 0, 0])
const pointer = (offset: number): number[] => [0xc0 | (offset >> 8), offset & 0xff]
const record = (name: readonly number[], type: number, data: Uint8Array): Buffer =>
  join(name, [type >> 8, type & 0xff, 0, 1, 0, 0, 0, 1], prefixed16(data))

/**
 * Builds the DNS packet that costs the most to decode per byte: a name of 126 labels, followed by questions that each
 * hold a compression pointer to the previous name.
 */
function pointerChain(count: number): Buffer {
  const first = join(repeated(Buffer.of(1, 97), 252), [0, 0, 12, 0, 1])
  const offsetOf = (index: number): number => (index < 0 ? 12 : 12 + first.byteLength + 6 * index)
  const rest = Array.from({ length: count }, (_, index) => [...pointer(offsetOf(index - 1)), 0, 12, 0, 1])
  return join(header(count + 1, 0), first, ...rest)
}

/** Record types with a decoder of their own in dns-packet. */
const TYPES = [1, 2, 5, 6, 10, 12, 13, 15, 16, 17, 28, 33, 35, 39, 41, 43, 44, 46, 47, 48, 50, 52, 257]

export function mdnsInput(random: Random, tag: string): Uint8Array {
  const address = (id: string): string => `/ip4/127.0.0.1/tcp/${1 + random.int(1_000)}/p2p/${id}`
  const valid = () => announcement(tag, [address(newIdentity().id)])
  const query = packet.encode({ type: 'query', questions: [{ name: tag, type: 'PTR' }] })
  const single = (data: Uint8Array) => join(header(0, 1), record([0], random.pick(TYPES)!, data))
  const fullBitmap = join([0, 255], Buffer.alloc(255, 0xff))
  return oneOf<Uint8Array>(
    random,
    valid,
    () => mutated(random, valid(), MAX_BYTES),
    () => mutated(random, valid(), MAX_BYTES),
    () => mutated(random, query, MAX_BYTES),
    () => announcement(tag, [address(base58btc.baseEncode(join([0], prefixed(foreignKey(random)))))]),
    () => announcement(tag, new Array(35).fill(address('z'.repeat(200)))),
    () => announcement(tag, new Array(500).fill('/tcp/1')),
    () => single(noise(random, random.int(100))),
    () => single(repeated(noise(random, 1 + random.int(4)), 8_900)),
    () => join(header(0, 1), record([0], 47, join([0], repeated(fullBitmap, random.pick([300, 8_900])!)))),
    () => pointerChain(random.pick([10, 100, 1_400])!),
    () => join(header(random.int(65_536), random.int(65_536)), noise(random, 100)),
  )
}
