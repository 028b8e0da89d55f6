import { ADMISSION_PROTOCOL } from '../../../daemon/network/admission/handshake.ts'
import type { Random } from '../../../protocol/index.ts'
import { mutate } from '../mutate.ts'
import { type Corruption, keyMessage } from './noise.ts'
import { field, join, line, prefixed, repeated, select, YAMUX, yamuxData, yamuxHeader } from './wire.ts'

/* Malformed input for each protocol: mutations of valid messages, false lengths, and floods of cheap messages. */

/** A DER integer whose length field claims 300 million bytes. */
export const DER_CLAIM = Buffer.from('028411e1a30001', 'hex')
const LENGTHS = [0, 1, 12, 255, 4_352, 65_535, 262_144, 262_145, 0x7fff_ffff, 0xffff_ffff]
const PROTOCOLS = ['/noise', '/yamux/1.0.0', '/tls/1.0.0', ADMISSION_PROTOCOL, '/fleetd/rpc/1', '/meshsub/1.2.0', 'ls']

export const oneOf = <T>(random: Random, ...makers: readonly (() => T)[]): T => random.pick(makers)!()
export const noise = (random: Random, bytes: number): Buffer =>
  Buffer.from(Array.from({ length: bytes }, () => random.int(256)))
export const mutated = (random: Random, valid: Uint8Array, maxBytes = 16_384): Uint8Array =>
  mutate(random, valid, [valid, DER_CLAIM], maxBytes)

/**
 * Repeats `unit` to fill a randomly chosen size. Each size is either just under one of the daemon's limits, which is
 * the most expensive case for the daemon, or far above the limits.
 */
export const flood = (random: Random, unit: Uint8Array): Buffer =>
  repeated(unit, random.pick([200, 200, 1_000, 1_000, 3_900, 15_000, 60_000, 1_000_000])!)

export function multistreamInput(random: Random): Uint8Array {
  const protocol = random.pick(PROTOCOLS)!
  const unit = random.pick([line('ls'), line(''), select('/x'), Buffer.of(0x80), Buffer.of(0xff), Buffer.of(0)])!
  return oneOf(
    random,
    () => mutated(random, select(protocol)),
    () => mutated(random, join(select('/x'), line('ls'), line(protocol))),
    () => join(select(protocol), noise(random, random.int(200))),
    () => noise(random, random.int(64)),
    () => join(line('/multistream/1.0.0'), flood(random, unit)),
  )
}

export const foreignKey = (random: Random): Buffer =>
  keyMessage(
    random.int(5),
    oneOf<Uint8Array>(
      random,
      () => DER_CLAIM,
      () => mutated(random, join([0x30, 7], DER_CLAIM), 100),
      () => noise(random, random.pick([0, 31, 32, 33, 64])!),
    ),
  )

export function noiseCorruption(random: Random): Corruption {
  return oneOf<Corruption>(
    random,
    () => ({ message: valid => mutated(random, valid) }),
    () => ({ payload: valid => mutated(random, valid) }),
    () => ({ payload: valid => join(valid, field(1, foreignKey(random))) }),
    () => ({ payload: valid => join(valid, field(4, mutated(random, field(2, Buffer.from('/yamux/1.0.0'))))) }),
    () => ({ payload: valid => join(valid, field(4, flood(random, field(1 + random.int(2), Buffer.alloc(0))))) }),
  )
}

function yamuxFrame(random: Random): Buffer {
  const [stream, flags] = [random.pick([0, 1, 1, 2, 3, 5, 0xffff_ffff])!, random.pick([0, 1, 1, 2, 4, 8, 15])!]
  return oneOf(
    random,
    () => yamuxHeader(random.int(5), flags, stream, random.pick(LENGTHS)!),
    () => yamuxData(stream, multistreamInput(random), flags),
    () => yamuxData(1 + 2 * random.int(8), select(random.pick(PROTOCOLS)!), YAMUX.syn),
  )
}

export function yamuxInput(random: Random): Uint8Array {
  const frames = () => join(...Array.from({ length: 1 + random.int(6) }, () => yamuxFrame(random)))
  const opening = (_: unknown, index: number) => yamuxHeader(YAMUX.window, YAMUX.syn, 1 + 2 * index, 0)
  return oneOf<Uint8Array>(
    random,
    frames,
    frames,
    () => mutated(random, frames()),
    () => flood(random, yamuxHeader(YAMUX.ping, YAMUX.syn, 0, 1)),
    () => flood(random, yamuxData(1, Buffer.alloc(random.int(2)), random.pick([1, 5, 9])!)),
    () => Buffer.concat(Array.from({ length: random.pick([7, 100, 1_300, 5_000])! }, opening)),
    // A frame for a nonexistent stream. Yamux reads the entire frame before dropping it.
    () => join(yamuxHeader(YAMUX.data, 0, 9, 0xffff_ffff), flood(random, Buffer.of(0))),
  )
}

/** Returns a corrupted version of one msgpack frame of the admission exchange. */
export function admissionInput(random: Random, valid: Uint8Array): Uint8Array {
  const nesting = random.pick([[0x91], [0x81, 0], [0xdc, 0xff, 0xff], [0xdd, 0x7f, 0xff, 0xff, 0xff]])!
  return oneOf<Uint8Array>(
    random,
    ...Array.from({ length: 4 }, () => () => prefixed(mutated(random, valid, 4_400))),
    () => mutated(random, prefixed(valid)),
    () => prefixed(repeated(Buffer.from(nesting), 4_300)),
    () => flood(random, Buffer.of(random.pick([0, 1, 0x80])!)),
  )
}
