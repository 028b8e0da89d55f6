import { type Address, decode, encode, FleetError, LIMITS } from '../../../protocol/index.ts'

/** The RPC service that gives a peer a single-use key and the addresses for opening a bulk (direct TLS) connection. */
export const BULK_SERVICE = 'bulk'
/** How long a peer has to use the single-use key offered to it for a bulk connection, in milliseconds. */
export const OFFER_LIFETIME = 10_000

/** Sizes in bytes of the pre-shared key's identity and secret. */
const NAME = 16
const SECRET = 32

/** A single-use pre-shared key for one peer, sent over an admitted connection. */
export interface BulkOffer {
  /** The identity of the pre-shared key, in hex. */
  readonly name: string
  readonly secret: Uint8Array
  /** The addresses of the node that issued the key. */
  readonly addresses: readonly Address[]
}

export const encodeOffer = ({ name, secret, addresses }: BulkOffer): Uint8Array =>
  encode([Buffer.from(name, 'hex'), secret, [...addresses]])

/** Decodes an offer. Throws `corrupt` or `too-large`. */
export function decodeOffer(body: Uint8Array): BulkOffer {
  const raw = decode(body, 16 * 1024)
  const [name, secret, addresses] = Array.isArray(raw) ? (raw as unknown[]) : []
  if (!isBytes(name, NAME) || !isBytes(secret, SECRET) || !isAddresses(addresses))
    throw new FleetError('corrupt', 'the peer sent a malformed response to a request for a bulk transfer connection')
  return { name: Buffer.from(name).toString('hex'), secret, addresses }
}

const isBytes = (value: unknown, length: number): value is Uint8Array =>
  value instanceof Uint8Array && value.byteLength === length

const isAddresses = (value: unknown): value is Address[] =>
  Array.isArray(value) && value.length <= LIMITS.addresses && value.every(each => typeof each === 'string')

export const SIZES = { name: NAME, secret: SECRET } as const
