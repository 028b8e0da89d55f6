import { brotliCompressSync, brotliDecompressSync } from 'node:zlib'
import * as z from 'zod'
import { type Authority, authorityFrom } from '../authority/index.ts'
import { decode, encode } from '../codec/codec.ts'
import { NeedsUpgradeError } from '../codec/newer.ts'
import { check } from '../codec/schema.ts'
import { FleetError } from '../errors.ts'
import { LIMITS } from '../limits.ts'
import { CERTIFICATE, type Certificate, INVITE, type Invite } from '../statements/admission.ts'
import { address, bytes } from '../statements/fields.ts'
import { open, type Statement, sign } from '../statements/statement.ts'
import type { Address, FleetId, Millis, NodeId } from './ids.ts'
import { type KeyPair, keyPairFromSeed } from './keys.ts'

/** The token that `fleetctl invite` prints. It has all that a new host needs to join and to find other members. */
export interface InviteToken {
  readonly fleet: FleetId
  /** The policy chain, so that the new host can verify its fleet before contacting any member. */
  readonly chain: readonly Uint8Array[]
  readonly invite: Statement<Invite>
  /** The invite's private key. Its holder can join until the invite expires. */
  readonly key: KeyPair
  readonly bootstrap: readonly Address[]
}

const PREFIX = 'fleet1.'
const MAX_TOKEN_BYTES = 256 * 1024
/**
 * The size limit for a decompressed policy chain. It far exceeds the token's limit, because consecutive policies are
 * similar and each compresses to a few hundred bytes.
 */
const MAX_CHAIN_BYTES = 16 * 1024 * 1024

const chainSchema = z.array(bytes(LIMITS.policy)).min(1).max(1024)
const tokenSchema = z.tuple([
  bytes(MAX_TOKEN_BYTES),
  bytes(LIMITS.invite),
  bytes(32).refine(seed => seed.byteLength === 32, 'expected a key'),
  z.array(address).max(LIMITS.addresses),
])

/** Whether the text starts like an invite token, ignoring leading white space and a byte order mark. */
export const isToken = (text: string): boolean => text.trimStart().startsWith(PREFIX)

/** Encodes an invite token. Throws `too-large` if the policy chain has grown too long to fit. */
export function formatToken({
  chain,
  invite,
  key,
  bootstrap,
}: Pick<InviteToken, 'chain' | 'invite' | 'key' | 'bootstrap'>): string {
  const content = encode([packChain(chain), invite.bytes, key.seed, bootstrap])
  const isReadable = chainSchema.safeParse(chain).success && encode(chain).byteLength <= MAX_CHAIN_BYTES
  if (content.byteLength > MAX_TOKEN_BYTES || !isReadable)
    throw new FleetError(
      'too-large',
      `the policy history (${chain.length} versions) is too large to fit in an invite token`,
    )
  return PREFIX + Buffer.from(content).toString('base64url')
}

export const packChain = (chain: readonly Uint8Array[]): Uint8Array => new Uint8Array(brotliCompressSync(encode(chain)))

/** Decompresses a policy chain. Returns undefined if it is invalid or too large. */
function unpackChain(packed: Uint8Array): readonly Uint8Array[] | undefined {
  try {
    const unpacked = brotliDecompressSync(packed, { maxOutputLength: MAX_CHAIN_BYTES })
    return chainSchema.safeParse(decode(new Uint8Array(unpacked), MAX_CHAIN_BYTES)).data
  } catch {
    return undefined
  }
}

/** Parses an invite token. Throws `bad-input` if it is malformed, `unauthorized` if it is untrusted or expired. */
export function parseToken(text: string, now: Millis): InviteToken {
  if (!isToken(text))
    throw new FleetError(
      'bad-input',
      `not an invite token: it must start with "${PREFIX}"; get one with: fleetctl invite`,
    )
  const parsed = check(tokenSchema, decodeToken(text))
  const chain = parsed.success ? unpackChain(parsed.data[0]) : undefined
  if (!parsed.success || chain === undefined)
    throw new FleetError('bad-input', 'the invite token is damaged; copy it whole, on one line')
  const [, inviteBytes, seed, bootstrap] = parsed.data
  const { authority, invite } = openParts(chain, inviteBytes)
  if (!invite.signers.some(key => authority.policy.operators.includes(key)))
    throw new FleetError('unauthorized', 'the invite is not signed by an operator of its fleet')
  const key = keyPairFromSeed(seed)
  if (key.publicKey !== invite.body.key)
    throw new FleetError('bad-input', 'the invite token is damaged: its key does not match the invite')
  if (now > invite.body.expires)
    throw new FleetError(
      'unauthorized',
      `the invite expired on ${new Date(invite.body.expires).toISOString()}, and this host's clock reads ${new Date(now).toISOString()}; correct the clock if it is wrong, or ask for a new invite: fleetctl invite`,
      { detail: { refusal: 'token-expired' } },
    )
  return { fleet: authority.fleet, chain, invite, key, bootstrap }
}

/** Signs a new node's certificate with the key from its invite token. */
export function certify(
  token: Pick<InviteToken, 'fleet' | 'invite' | 'key'>,
  node: NodeId,
  now: Millis,
): Statement<Certificate> {
  return sign(CERTIFICATE, token.fleet, now, { node, invite: token.invite.bytes, signsOrders: true }, [token.key])
}

function openParts(
  chain: readonly Uint8Array[],
  inviteBytes: Uint8Array,
): { authority: Authority; invite: Statement<Invite> } {
  try {
    const authority = authorityFrom(chain)
    return { authority, invite: open(INVITE, authority.fleet, inviteBytes) }
  } catch (error) {
    if (!(error instanceof FleetError) || error.code === 'unauthorized' || error instanceof NeedsUpgradeError)
      throw error
    throw new FleetError('bad-input', `the invite token is damaged (${error.message}); copy it whole, on one line`, {
      cause: error,
    })
  }
}

function decodeToken(text: string): unknown {
  try {
    return decode(new Uint8Array(Buffer.from(text.trim().slice(PREFIX.length), 'base64url')), MAX_TOKEN_BYTES)
  } catch {
    return undefined
  }
}
