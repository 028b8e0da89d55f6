import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { connect as connectTls } from 'node:tls'
import { ADMISSION_PROTOCOL } from '../../../daemon/network/admission/handshake.ts'
import { BULK_SERVICE, type BulkOffer, decodeOffer } from '../../../daemon/network/bulk/offer.ts'
import { serviceTag } from '../../../daemon/network/mdns/mdns.ts'
import { decodeResponse, encodeRequest } from '../../../daemon/network/rpc/messages.ts'
import { RPC_PROTOCOL } from '../../../daemon/network/rpc/streams.ts'
import type { Random } from '../../../protocol/index.ts'
import * as client from './client.ts'
import * as inputs from './inputs.ts'
import { announcement, mdnsInput } from './mdns-inputs.ts'
import { handshake, type Identity, newIdentity } from './noise.ts'
import * as wire from './wire.ts'

export interface Context {
  readonly victim: client.Victim
  readonly random: Random
}

/** Tracks the sockets of one fuzzing attempt. The caller closes them some time after the input is sent. */
export interface Sockets {
  connect(): Socket
  own(socket: Socket): void
}

/** Advances a connection to the handshake stage under test. Returns a function that sends one malformed input. */
export type Prepare = (sockets: Sockets) => Promise<() => void>
type Path = (context: Context) => Prepare | Promise<Prepare>

const DIAL_TIMEOUT_MS = 6_000
const MDNS = { port: 5353, group: '224.0.0.251' }

/** Fuzzes the port multiplexer and the first multistream-select negotiation. */
const port: Path =
  ({ random }) =>
  async ({ connect }) => {
    const socket = connect()
    await once(socket, 'connect')
    return () => void socket.write(inputs.multistreamInput(random))
  }

/** Fuzzes Noise: the initiator's two handshake messages, its identity payload, and the ciphertext that follows. */
const noise: Path =
  ({ random }) =>
  async ({ connect }) => {
    const raw = await client.beforeNoise(connect())
    const stage = random.int(5)
    if (stage === 0) return () => raw.write(inputs.mutated(random, wire.prefixed16(inputs.noise(random, 32))))
    if (stage === 1) {
      const secure = await handshake(raw, 'initiator', newIdentity())
      if (random.int(2) === 0) return () => raw.write(inputs.mutated(random, wire.prefixed16(inputs.noise(random, 40))))
      return () => {
        for (let count = random.pick([1, 50, 2_500])!; count > 0; count--) secure.write(new Uint8Array())
      }
    }
    // Delay the last handshake message, so that all connections of a burst can send it at the same time.
    const corruption = inputs.noiseCorruption(random)
    let last: Uint8Array = new Uint8Array()
    const message = (valid: Buffer): Uint8Array => {
      last = corruption.message?.(valid) ?? valid
      return new Uint8Array()
    }
    await handshake(raw, 'initiator', newIdentity(), { ...corruption, message })
    return () => raw.write(last)
  }

/** Fuzzes muxer negotiation, yamux frames, and multistream-select on streams. */
const yamux: Path =
  ({ random }) =>
  async ({ connect }) => {
    const early = random.int(6) === 0
    const pipe = await (early ? client.afterNoise : client.afterYamux)(connect(), newIdentity())
    return () => pipe.write(early ? inputs.multistreamInput(random) : inputs.yamuxInput(random))
  }

/** Fuzzes the admission exchange: the proof that a peer knows the fleet id, and the certificate that follows. */
const admission: Path =
  ({ victim, random }) =>
  async ({ connect }) => {
    const identity = newIdentity()
    const stream = await client.openStream(await client.afterYamux(connect(), identity), 1, ADMISSION_PROTOCOL)
    const proof = client.dialerProof(victim, identity)
    if (random.int(3) === 0) return () => stream.write(inputs.admissionInput(random, proof))
    stream.write(wire.prefixed(proof))
    await wire.readPrefixed(stream)
    return () => stream.write(inputs.admissionInput(random, client.credentials(victim, identity)))
  }

/**
 * Fuzzes TLS handshakes. The daemon accepts TLS only while an offer of a bulk transfer connection to a member is
 * outstanding, so the fuzzer joins as a member and keeps requesting such offers.
 */
const tls: Path = async ({ victim, random }) => {
  const member = await client.admitted(wire.dial(victim.port), victim, newIdentity())
  let streamId = 1
  const askForOffer = async (): Promise<BulkOffer> => {
    streamId += 2
    const stream = await client.openStream(member, streamId, RPC_PROTOCOL)
    stream.write(wire.prefixed(encodeRequest({ service: BULK_SERVICE, body: new Uint8Array() })))
    const response = await wire.readPrefixed(stream)
    member.write(wire.yamuxHeader(wire.YAMUX.window, wire.YAMUX.fin, streamId, 0))
    return decodeOffer(decodeResponse(response))
  }
  // Each offer from the daemon holds a pre-shared key for one TLS connection. Build ClientHellos with the first key's
  // identity, which an eavesdropper could learn. Leave a second offer unused, so that the daemon keeps accepting TLS.
  const renew = async () => {
    const { name } = await askForOffer()
    await askForOffer()
    return Promise.all([clientHello(name), clientHello('0'.repeat(32)), clientHello(name, 'P-521:X25519')])
  }
  let hellos = renew()
  let renewedAt = performance.now()
  return async ({ connect }) => {
    if (performance.now() - renewedAt > 2_000) {
      renewedAt = performance.now()
      hellos = hellos.then(renew, renew)
    }
    const hello = random.pick(await hellos)!
    const socket = connect()
    await once(socket, 'connect')
    // Send the first byte now, so that the daemon hands the connection to its TLS server. All inputs of a burst then
    // reach that server at the same time.
    socket.write(hello.subarray(0, 1))
    return () => void socket.write(tlsInput(random, hello).subarray(1))
  }
}

function clientHello(identity: string, ecdhCurve = 'X25519'): Promise<Buffer> {
  return new Promise(resolve => {
    const socket = new Duplex({ read() {}, write: bytes => resolve(Buffer.from(bytes)) })
    const pskCallback = () => ({ identity, psk: Buffer.alloc(32, 1) })
    const ciphers = 'TLS_AES_128_GCM_SHA256'
    connectTls({ socket, ecdhCurve, pskCallback, ciphers, minVersion: 'TLSv1.3', ca: [] }).on('error', () => {})
  })
}

function tlsInput(random: Random, hello: Buffer): Uint8Array {
  const at = random.int(hello.byteLength)
  const record = (type: number, body: Uint8Array) => wire.join([type, 3, 3], wire.prefixed16(body))
  return inputs.oneOf<Uint8Array>(
    random,
    () => inputs.mutated(random, hello),
    () => record(22, inputs.mutated(random, hello.subarray(5))),
    () => wire.join(hello.subarray(0, at), [random.int(256)], hello.subarray(at + 1)),
    () => wire.join(hello, inputs.flood(random, record(20 + random.int(4), inputs.noise(random, random.int(3))))),
    () =>
      wire.join(record(22, Buffer.of(1, random.int(3), 0xff, 0xff)), inputs.flood(random, record(22, Buffer.of(0)))),
  )
}

async function multicaster(): Promise<(bytes: Uint8Array) => void> {
  const socket = createSocket('udp4').on('error', () => {})
  await once(socket.bind(0, '127.0.0.1'), 'listening')
  socket.setMulticastInterface('127.0.0.1')
  return bytes => socket.send(bytes, MDNS.port, MDNS.group)
}

const mdns: Path = async ({ victim, random }) => {
  const send = await multicaster()
  return async () => {
    const input = mdnsInput(random, serviceTag(victim.fleet))
    return () => send(input)
  }
}

/**
 * Fuzzes the daemon's outgoing connections. Anyone on the LAN can announce an address, wait for the daemon to dial it,
 * and reply with arbitrary data.
 */
const dial: Path = async context => {
  const send = await multicaster()
  // Each fuzzing attempt announces one of these addresses, and answers the daemon's next dial to any of them. Dials
  // cannot be matched to announcements, because the daemon dials each address several times and remembers only a few
  // addresses.
  const hosts = Array.from({ length: 250 }, (_, index) => `127.0.1.${index + 1}`)
  const identities = new Map(hosts.map(host => [host, newIdentity()]))
  const waiting = new Set<(socket: Socket) => void>()
  const server = createServer(socket => {
    const [take] = waiting
    if (take === undefined) socket.destroy()
    else take(socket)
  })
  await once(server.listen(0, '0.0.0.0'), 'listening')
  const nextDial = () =>
    new Promise<Socket>((resolve, reject) => {
      const take = (socket: Socket): void => {
        waiting.delete(take)
        resolve(socket)
      }
      waiting.add(take)
      setTimeout(() => waiting.delete(take) && reject(new Error('the daemon did not dial')), DIAL_TIMEOUT_MS)
    })
  return async ({ own }) => {
    const host = context.random.pick(hosts)!
    const address = `/ip4/${host}/tcp/${(server.address() as AddressInfo).port}/p2p/${identities.get(host)!.id}`
    send(announcement(serviceTag(context.victim.fleet), [address]))
    const socket = await nextDial()
    own(socket)
    return answerDial(context, wire.socketPipe(socket), identities.get(socket.localAddress!)!)
  }
}

async function answerDial({ victim, random }: Context, raw: wire.Pipe, identity: Identity): Promise<() => void> {
  const stage = random.int(6)
  if (stage === 0) return () => raw.write(inputs.multistreamInput(random))
  await wire.negotiate(raw, '/noise')
  if (stage === 1)
    return () => void handshake(raw, 'responder', identity, inputs.noiseCorruption(random)).catch(() => {})
  const secure = await handshake(raw, 'responder', identity)
  if (stage === 2) return () => secure.write(inputs.multistreamInput(random))
  await wire.negotiate(secure, '/yamux/1.0.0')
  if (stage === 3) return () => secure.write(inputs.yamuxInput(random))
  const stream = wire.yamuxStream(secure, 1, 'acceptor')
  stream.write(await stream.read(wire.select(ADMISSION_PROTOCOL).byteLength))
  const proof = client.listenerProof(victim, identity, await wire.readPrefixed(stream))
  if (stage === 4) return () => stream.write(inputs.admissionInput(random, proof))
  stream.write(wire.prefixed(proof))
  await wire.readPrefixed(stream)
  return () => stream.write(inputs.admissionInput(random, client.credentials(victim, identity)))
}

export const PATHS: Readonly<Record<string, Path>> = { port, noise, yamux, admission, tls, mdns, dial }
