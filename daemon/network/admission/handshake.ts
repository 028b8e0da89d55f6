import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto'
import {
  decode,
  describeRejection,
  encode,
  FleetError,
  LIMITS,
  type NodeId,
  type Refusal,
  type Rejection,
  SENT_REFUSALS,
} from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Admission } from '../network.ts'
import { type Frames, nextFrame } from '../streams/frames.ts'

/*
 * The admission protocol, `/fleetd/admit/1`. Neither side reveals anything about its fleet until the other has proved
 * that it knows the fleet id. The proof is an HMAC over both peer ids, keyed with the fleet id. Noise has authenticated
 * those ids, so another peer cannot replay it.
 *
 *   dialer   -> [nonce, proof]
 *   listener -> [nonce, proof over both nonces]      or an abort
 *   dialer   -> [certificate, boot]
 *   listener -> [certificate, boot]                  or ['refused', code, clock]
 *   dialer   -> an empty frame: you are admitted too or an abort
 */

export const ADMISSION_PROTOCOL = '/fleetd/admit/1'
/** Largest frame of the exchange: a certificate and its framing. */
export const ADMISSION_FRAME = LIMITS.certificate + 256

/** This node's credentials for the admission exchange. */
export interface LocalCredentials {
  readonly self: NodeId
  readonly fleet: string
  readonly certificate: Uint8Array
  /** Changes at every daemon start, so that peers can detect a restart. */
  readonly boot: string
}

/** The credentials that an admitted peer presented. */
export interface PeerCredentials {
  readonly certificate: Uint8Array
  readonly boot: string
}

/** How long a refused dialer gets to read the reason before the connection is reset. */
const REFUSAL_LINGER_MS = 1_000

/** An admission policy that tells a peer why it was refused, and is notified when a peer refuses this node. */
export interface ExplainedAdmission extends Admission {
  judge(
    ...peer: Parameters<Admission['judge']>
  ): { admitted: true } | { admitted: false; reason: string; refusal?: Refusal; clock?: number }
  /**
   * Called when a peer refuses this node. Returns an explanation for the operator. If the peer considers this node's
   * invite expired, `clock` is the time on the peer's clock.
   */
  refusedBy?(peer: NodeId, refusal: Refusal, clock?: number): Rejection
}

/** The listener refused this node. */
export class RefusedError extends FleetError {
  readonly refusal: Refusal
  readonly memberClock: number | undefined

  constructor(rejection: Rejection, memberClock?: number) {
    const { cause, remedy } = describeRejection(rejection)
    super('unauthorized', `the member refused to admit this node: ${cause}; ${remedy}`)
    this.refusal = rejection.reason
    this.memberClock = memberClock
  }
}

/** Throws if the peer must not be admitted. The peer is sent only the error's `detail.refusal` and `detail.clock`. */
type Judge = (certificate: Uint8Array) => void

/** Runs the dialer's side of the admission handshake. Resolves when both sides have admitted each other. */
export async function introduceAsDialer(
  over: Frames,
  us: LocalCredentials,
  peer: NodeId,
  judge: Judge,
  signal: AbortSignal,
): Promise<PeerCredentials> {
  const nonce = randomBytes(32)
  await over.send(encode([nonce, proof(us.fleet, ['dialer', us.self, peer, nonce])]))
  const [theirNonce, theirProof] = twoBinaries(await read(over, signal))
  assertProof(theirProof, proof(us.fleet, ['listener', us.self, peer, nonce, theirNonce]))
  await over.send(encode([us.certificate, us.boot]))
  const shown = parseShown(await readVerdict(over, signal))
  judge(shown.certificate)
  await over.send(new Uint8Array())
  return shown
}

/** Runs the listener's side of the admission handshake. Resolves when both sides have admitted each other. */
export async function introduceAsListener(
  over: Frames,
  us: LocalCredentials,
  peer: NodeId,
  judge: Judge,
  signal: AbortSignal,
): Promise<PeerCredentials> {
  const [nonce, theirProof] = twoBinaries(await read(over, signal))
  assertProof(theirProof, proof(us.fleet, ['dialer', peer, us.self, nonce]))
  const ours = randomBytes(32)
  await over.send(encode([ours, proof(us.fleet, ['listener', peer, us.self, nonce, ours])]))
  const shown = parseShown(await read(over, signal))
  try {
    judge(shown.certificate)
  } catch (error) {
    if (error instanceof FleetError) await explain(over, error.detail, signal)
    throw error
  }
  await over.send(encode([us.certificate, us.boot]))
  await read(over, signal)
  return shown
}

/** Sends the refusal code, then waits briefly for the dialer to hang up. Resetting at once could discard the code. */
async function explain(over: Frames, { refusal, clock }: FleetError['detail'], signal: AbortSignal): Promise<void> {
  if (typeof refusal !== 'string') return
  const hungUp = nextFrame(over, timeLimit(REFUSAL_LINGER_MS, signal))
  await Promise.allSettled([over.send(encode(['refused', refusal, clock ?? null])), hungUp])
}

/** Reads the listener's reply, which holds its certificate. Throws RefusedError if this node was not admitted. */
async function readVerdict(over: Frames, signal: AbortSignal): Promise<Uint8Array> {
  const frame = await nextFrame(over, signal).catch(() => undefined)
  if (frame === undefined) throw new RefusedError({ reason: 'unexplained' })
  const value = decode(frame, ADMISSION_FRAME)
  if (!Array.isArray(value) || value[0] !== 'refused') return frame
  const reason = SENT_REFUSALS.find(known => known === value[1]) ?? 'unexplained'
  throw new RefusedError({ reason }, Number.isSafeInteger(value[2]) ? value[2] : undefined)
}

function proof(fleet: string, parts: readonly (string | Uint8Array)[]): Uint8Array {
  // msgpack makes the field boundaries unambiguous.
  return createHmac('sha256', fleet).update(encode(parts)).digest()
}

function assertProof(given: Uint8Array, expected: Uint8Array): void {
  if (given.byteLength !== expected.byteLength || !timingSafeEqual(given, expected))
    throw new FleetError('unauthorized', 'the peer could not prove that it belongs to this fleet')
}

async function read(over: Frames, signal: AbortSignal): Promise<Uint8Array> {
  const frame = await nextFrame(over, signal)
  if (frame === undefined)
    throw new FleetError(
      'unauthorized',
      'the peer closed the connection during the handshake that proves fleet membership',
    )
  return frame
}

function twoBinaries(frame: Uint8Array): readonly [Uint8Array, Uint8Array] {
  const value = decode(frame, ADMISSION_FRAME)
  const [nonce, mac] = Array.isArray(value) ? (value as unknown[]) : []
  if (!(nonce instanceof Uint8Array) || !(mac instanceof Uint8Array) || nonce.byteLength !== 32)
    throw new FleetError('corrupt', 'the peer sent a malformed proof of the fleet id during the handshake')
  return [nonce, mac]
}

function parseShown(frame: Uint8Array): PeerCredentials {
  const value = decode(frame, ADMISSION_FRAME)
  const [certificate, boot] = Array.isArray(value) ? (value as unknown[]) : []
  if (!(certificate instanceof Uint8Array) || typeof boot !== 'string' || boot.length > 64)
    throw new FleetError('corrupt', 'the peer sent a malformed certificate')
  // Copied, so that the certificate does not keep the stream's buffer alive for as long as the connection lasts.
  return { certificate: new Uint8Array(certificate), boot }
}
