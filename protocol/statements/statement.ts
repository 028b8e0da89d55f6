import * as z from 'zod'
import { decode, encode } from '../codec/codec.ts'
import { criticalPaths, NeedsUpgradeError, notUnderstood } from '../codec/newer.ts'
import { check, issueText } from '../codec/schema.ts'
import { FleetError } from '../errors.ts'
import { type Digest, type FleetId, type Millis, type NodeId, nodeIdOf, type PublicKey } from '../identity/ids.ts'
import { type KeyPair, sha256, verifySignature } from '../identity/keys.ts'
import { LIMITS } from '../limits.ts'

/** A type of signed statement. The domain tag keeps a signature on one type from being valid for another. */
export interface StatementKind<T> {
  readonly domain: string
  readonly schema: z.ZodType<T>
  /** The largest envelope accepted, in bytes. */
  readonly maxBytes: number
  /**
   * Converts a body, before signing, to a wire format that older fleetd versions can read. Parsing with `schema`
   * reverses the conversion.
   */
  toWire?(body: T): unknown
  /**
   * Text for the `too-large` error: what is too large, and how to fix it. Set it if user input can exceed `maxBytes`.
   */
  readonly tooLarge?: { readonly subject: string; readonly remedy: string }
}

/**
 * A signed statement, created only by `sign` or by `open`, which verifies every signature. `bytes` is the original
 * envelope. It is stored and forwarded as is, and never re-encoded for verification.
 */
export interface Statement<T> {
  readonly bytes: Uint8Array
  /** SHA-256 of the signed body. Adding signatures does not change it. */
  readonly id: Digest
  readonly domain: string
  /** The fleet's id. Empty only in the fleet's first policy, because that policy's own `id` becomes the fleet id. */
  readonly fleet: FleetId | ''
  /** The signer's wall clock when it signed. */
  readonly clock: Millis
  readonly signers: readonly PublicKey[]
  readonly body: T
}

const MAX_SIGNATURES = 16

const bytesOf = (length?: number) =>
  z.custom<Uint8Array>(
    value => value instanceof Uint8Array && (length === undefined || value.byteLength === length),
    'expected bytes',
  )
const envelopeSchema = z.tuple([
  bytesOf(),
  z
    .array(z.tuple([bytesOf(32), bytesOf(64)]))
    .min(1)
    .max(MAX_SIGNATURES),
])
const headSchema = z.tuple([
  z.string().max(64),
  z.string().regex(/^([0-9a-f]{64})?$/),
  z.number().int().nonnegative(),
  z.unknown(),
])

/** Signs `body` as a statement of `kind` with each of `keys`. Throws `too-large` past the kind's limit. */
export function sign<T>(
  kind: StatementKind<T>,
  fleet: FleetId | '',
  clock: Millis,
  body: T,
  keys: readonly KeyPair[],
): Statement<T> {
  const signed = encode([kind.domain, fleet, clock, kind.toWire?.(body) ?? body])
  return seal(
    kind,
    signed,
    { fleet, clock, body },
    keys.map(key => [key.publicKey, key.sign(signed)] as const),
  )
}

/**
 * Marks fields of a body as critical: a fleetd whose schema lacks such a field refuses the statement in `open`. In a
 * path, `*` matches every entry of a list or map, as in `groups.*.protected`. fleetd 0.1 ignores the marks.
 */
export const markCritical = <T extends object>(body: T, ...paths: readonly string[]): T => ({
  ...body,
  critical: [...new Set([...(criticalPaths(body) ?? []), ...paths])],
})

/** Adds a signature to a statement. Used for statements that need a threshold of signers. */
export function cosign<T>(kind: StatementKind<T>, statement: Statement<T>, key: KeyPair): Statement<T> {
  const [signed, signatures] = envelopeSchema.parse(decode(statement.bytes, kind.maxBytes))
  const others = signatures
    .map(([signer, signature]) => [Buffer.from(signer).toString('hex') as PublicKey, signature] as const)
    .filter(([signer]) => signer !== key.publicKey)
  return seal(kind, signed, statement, [...others, [key.publicKey, key.sign(signed)]])
}

function seal<T>(
  kind: StatementKind<T>,
  signed: Uint8Array,
  head: { fleet: FleetId | ''; clock: Millis; body: T },
  signatures: readonly (readonly [PublicKey, Uint8Array])[],
): Statement<T> {
  const bytes = encode([
    signed,
    signatures.map(([signer, signature]) => [new Uint8Array(Buffer.from(signer, 'hex')), signature]),
  ])
  if (bytes.byteLength > kind.maxBytes) throw tooLarge(kind, bytes.byteLength)
  return {
    bytes,
    id: sha256(signed),
    domain: kind.domain,
    fleet: head.fleet,
    clock: head.clock,
    signers: signatures.map(([signer]) => signer),
    body: head.body,
  }
}

function tooLarge<T>({ domain, maxBytes, tooLarge: words }: StatementKind<T>, bytes: number): FleetError {
  return new FleetError(
    'too-large',
    words === undefined
      ? `${domain}: the signed statement is too large: ${bytes} bytes is over the limit of ${maxBytes}`
      : `${words.subject} take ${bytes} bytes together, over the limit of ${maxBytes}; ${words.remedy}`,
  )
}

/**
 * The maximum number of encoded values in a statement. The body is decoded before its signatures are verified, so this
 * bounds how long untrusted input can block the event loop. The largest plan has about 8,500.
 */
const MAX_VALUES = 16 * 1024
/** The maximum number of encoded values in an envelope: two lists, the signed part, and a pair per signature. */
const MAX_ENVELOPE = 64

/**
 * Parses an untrusted envelope and checks its size, shape, domain, fleet and every signature. Whether the signers are
 * authorized is decided in authority/. Throws `too-large`, `corrupt` or `unauthorized`, and a NeedsUpgradeError for a
 * statement that only a newer fleetd understands.
 */
export function open<T>(kind: StatementKind<T>, fleet: FleetId | '', bytes: Uint8Array): Statement<T> {
  // Copy the input, because the decoded byte strings point into it and the caller may reuse the buffer.
  const own = bytes.byteLength > kind.maxBytes ? bytes : new Uint8Array(bytes)
  const envelope = check(envelopeSchema, decode(own, kind.maxBytes, MAX_ENVELOPE))
  if (!envelope.success)
    throw new FleetError(
      'corrupt',
      `${kind.domain}: cannot read the signed statement: the data is damaged or in the wrong format`,
    )
  const [signed, signatures] = envelope.data
  const head = check(headSchema, decode(signed, kind.maxBytes, MAX_VALUES))
  if (!head.success)
    throw new FleetError('corrupt', `${kind.domain}: cannot read the signed statement: its content is malformed`)
  const [domain, statedFleet, clock, rawBody] = head.data
  if (domain !== kind.domain && !isLaterDomain(domain, kind.domain))
    throw new FleetError('corrupt', `expected a statement of kind ${kind.domain}, got ${JSON.stringify(domain)}`)
  if (statedFleet !== fleet)
    throw new FleetError('unauthorized', `${kind.domain}: the statement belongs to another fleet`)
  const body = check(kind.schema, rawBody)
  const critical = criticalPaths(rawBody)
  if (critical === undefined)
    throw new FleetError(
      'corrupt',
      `${kind.domain}: the signed statement is malformed: its "critical" field must be a list of field names`,
    )
  const unknown =
    domain === kind.domain
      ? notUnderstood(kind.schema, rawBody, critical, body.success ? undefined : body.issue)
      : `the format ${domain}`
  if (unknown !== undefined) {
    const signers = verifiedSigners(kind.domain, signed, signatures)
    throw new NeedsUpgradeError(`the ${kind.domain.split('/')[1]}`, unknown, { signers, body: rawBody })
  }
  if (!body.success) throw new FleetError('corrupt', `${kind.domain}: ${issueText(body.issue)}`)
  const signers = verifiedSigners(kind.domain, signed, signatures)
  return {
    bytes: own,
    id: sha256(signed),
    domain,
    fleet,
    clock: clock as Millis,
    signers,
    body: body.data,
  }
}

/** Whether the domain `given` is a later version of `own`, as `fleetd/plan/2` is of `fleetd/plan/1`. */
function isLaterDomain(given: string, own: string): boolean {
  const cut = own.lastIndexOf('/') + 1
  const number = given.slice(cut)
  return given.startsWith(own.slice(0, cut)) && /^\d+$/.test(number) && Number(number) > Number(own.slice(cut))
}

function verifiedSigners(
  domain: string,
  signed: Uint8Array,
  signatures: readonly (readonly [Uint8Array, Uint8Array])[],
): PublicKey[] {
  const signers: PublicKey[] = []
  for (const [signer, signature] of signatures) {
    const key = Buffer.from(signer).toString('hex') as PublicKey
    if (signers.includes(key))
      throw new FleetError('corrupt', `${domain}: the statement is signed twice by the same key`)
    if (!verifySignature(key, signed, signature))
      throw new FleetError('unauthorized', `${domain}: the statement has an invalid signature`)
    signers.push(key)
  }
  return signers
}

/** The id of an envelope's statement, without verifying it. Throws `corrupt` or `too-large` on an invalid envelope. */
export function idOf(bytes: Uint8Array): Digest {
  const envelope = check(envelopeSchema, decode(bytes, LIMITS.plan))
  if (!envelope.success)
    throw new FleetError('corrupt', 'cannot read the signed statement: the data is damaged or in the wrong format')
  return sha256(envelope.data[0])
}

/** Parses a statement that this node has stored, without checking its signatures. Throws `corrupt` or `too-large`. */
export function readUnverified<T>(
  kind: StatementKind<T>,
  bytes: Uint8Array,
): Pick<Statement<T>, 'body' | 'clock' | 'bytes'> {
  const envelope = check(envelopeSchema, decode(bytes, kind.maxBytes, MAX_ENVELOPE))
  const head = envelope.success ? check(headSchema, decode(envelope.data[0], kind.maxBytes, MAX_VALUES)) : undefined
  const body = head?.success === true ? check(kind.schema, head.data[3]) : undefined
  if (head?.success !== true || body?.success !== true)
    throw new FleetError(
      'corrupt',
      `${kind.domain}: cannot read a stored statement: the data is damaged or in the wrong format`,
    )
  return { body: body.data, clock: head.data[2] as Millis, bytes }
}

/** The node that signed this statement. Throws `unauthorized` unless there is exactly one signature. */
export function nodeSigner(statement: Statement<unknown>): NodeId {
  if (statement.signers.length !== 1)
    throw new FleetError(
      'unauthorized',
      `${statement.domain}: expected exactly one signature, found ${statement.signers.length}`,
    )
  return nodeIdOf(statement.signers[0]!)
}
