import { createHmac, randomBytes } from 'node:crypto'
import type { Socket } from 'node:net'
import { ADMISSION_PROTOCOL } from '../../../daemon/network/admission/handshake.ts'
import { decode, encode, type NodeId } from '../../../protocol/index.ts'
import { handshake, type Identity } from './noise.ts'
import { negotiate, type Pipe, prefixed, readPrefixed, socketPipe, yamuxStream } from './wire.ts'

/* Performs the valid steps of connection setup, so that the fuzzer can reach the stage under test. */

/** The daemon under test. */
export interface Victim {
  readonly port: number
  readonly id: NodeId
  readonly fleet: string
  /** Issues a valid certificate that admits `node` to the daemon's fleet. */
  certificateFor(node: NodeId): Uint8Array
}

export async function beforeNoise(socket: Socket): Promise<Pipe> {
  const pipe = socketPipe(socket)
  await negotiate(pipe, '/noise')
  return pipe
}

export const afterNoise = async (socket: Socket, identity: Identity): Promise<Pipe> =>
  handshake(await beforeNoise(socket), 'initiator', identity)

export async function afterYamux(socket: Socket, identity: Identity): Promise<Pipe> {
  const pipe = await afterNoise(socket, identity)
  await negotiate(pipe, '/yamux/1.0.0')
  return pipe
}

export async function openStream(connection: Pipe, id: number, protocol: string): Promise<Pipe> {
  const stream = yamuxStream(connection, id, 'opener')
  await negotiate(stream, protocol)
  return stream
}

const proof = ({ fleet }: Victim, parts: readonly (string | Uint8Array)[]): Buffer =>
  createHmac('sha256', fleet).update(encode(parts)).digest()

export function dialerProof(victim: Victim, { id }: Identity): Uint8Array {
  const nonce = randomBytes(32)
  return encode([nonce, proof(victim, ['dialer', id, victim.id, nonce])])
}

export function listenerProof(victim: Victim, { id }: Identity, theirProof: Uint8Array): Uint8Array {
  const [theirs] = decode(theirProof, 1024) as [Uint8Array]
  const nonce = randomBytes(32)
  return encode([nonce, proof(victim, ['listener', victim.id, id, theirs, nonce])])
}

export const credentials = (victim: Victim, { id }: Identity): Uint8Array => encode([victim.certificateFor(id), 'boot'])

/** Joins the fleet as `identity` and returns the connection. Rejects if the daemon refuses admission. */
export async function admitted(socket: Socket, victim: Victim, identity: Identity): Promise<Pipe> {
  const connection = await afterYamux(socket, identity)
  const stream = await openStream(connection, 1, ADMISSION_PROTOCOL)
  stream.write(prefixed(dialerProof(victim, identity)))
  await readPrefixed(stream)
  stream.write(prefixed(credentials(victim, identity)))
  const [certificate] = decode(await readPrefixed(stream), 8192) as unknown[]
  if (!(certificate instanceof Uint8Array)) throw new Error('the daemon refused a valid certificate')
  stream.write(prefixed(new Uint8Array()))
  return connection
}
