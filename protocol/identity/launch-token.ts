import * as z from 'zod'
import { decode, encode } from '../codec/codec.ts'
import { check } from '../codec/schema.ts'
import { FleetError } from '../errors.ts'
import { LIMITS } from '../limits.ts'
import { bytes } from '../statements/fields.ts'
import { LAUNCH, LAUNCH_CLAIM, type Launch, type LaunchClaim } from '../statements/launch.ts'
import { open, type Statement, sign } from '../statements/statement.ts'
import type { FleetId, Millis, NodeId } from './ids.ts'
import { type KeyPair, keyPairFromSeed } from './keys.ts'

/** The `FLEET_REPLACES` token that a host passes to its replacement. The new host still needs an invite to join. */
export interface LaunchToken {
  readonly launch: Statement<Launch>
  readonly key: KeyPair
}

const PREFIX = 'launch1.'

const tokenSchema = z.tuple([
  z.string().regex(/^[0-9a-f]{64}$/),
  bytes(LIMITS.launch),
  bytes(32).refine(seed => seed.byteLength === 32, 'expected a key'),
])

export const formatLaunchToken = ({ launch, key }: LaunchToken): string =>
  PREFIX + Buffer.from(encode([launch.fleet, launch.bytes, key.seed])).toString('base64url')

/** Throws `bad-input` on an invalid or truncated token. */
export function parseLaunchToken(text: string): LaunchToken {
  try {
    const raw = new Uint8Array(Buffer.from(text.slice(PREFIX.length), 'base64url'))
    const parsed = check(tokenSchema, text.startsWith(PREFIX) ? decode(raw, 2 * LIMITS.launch) : undefined)
    if (parsed.success) {
      const [fleet, statement, seed] = parsed.data
      const launch = open(LAUNCH, fleet as FleetId, statement)
      const key = keyPairFromSeed(seed)
      if (key.publicKey === launch.body.key) return { launch, key }
    }
  } catch {
    // Fall through to the `bad-input` error below.
  }
  throw new FleetError(
    'bad-input',
    `invalid launch token: expected the complete value of FLEET_REPLACES on one line, starting with "${PREFIX}"`,
  )
}

/**
 * Signs a statement with the token's key, to prove that `node` is the replacement host for which the token was issued.
 */
export const claimLaunch = ({ launch, key }: LaunchToken, node: NodeId, now: Millis): Statement<LaunchClaim> =>
  sign(LAUNCH_CLAIM, launch.fleet, now, { node, launch: launch.bytes }, [key])
