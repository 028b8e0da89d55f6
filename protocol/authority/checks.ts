import { FleetError } from '../errors.ts'
import { type Millis, type NodeId, type PublicKey, publicKeyOf } from '../identity/ids.ts'
import { LIMITS } from '../limits.ts'
import type { Policy } from '../statements/policy.ts'
import type { Statement } from '../statements/statement.ts'
import type { Authority } from './types.ts'

export function wasEverOperator(authority: Authority, statement: Statement<unknown>): boolean {
  return statement.signers.some(key => authority.chain.some(policy => policy.body.operators.includes(key)))
}

export const signaturesMissing = ({ threshold, operators }: Policy, { signers }: Statement<unknown>): number =>
  Math.max(0, threshold - signers.filter(key => operators.includes(key)).length)

export const isSignedByOperator = ({ policy }: Authority, { signers }: Statement<unknown>): boolean =>
  signers.some(key => policy.operators.includes(key))

export function assertOperator(authority: Authority, statement: Statement<unknown>): void {
  if (!isSignedByOperator(authority, statement)) {
    throw new FleetError(
      'unauthorized',
      `${statement.domain}: not signed by an operator of this fleet; use an operator key listed in the policy (fleetctl --key FILE)`,
    )
  }
}

export function assertSelfSigned(statement: Statement<unknown>, subject: NodeId): void {
  if (statement.signers.length !== 1 || statement.signers[0] !== keyOf(subject)) {
    throw new FleetError(
      'unauthorized',
      `${statement.domain}: the statement has the wrong signers: it must be signed only by the node that it describes`,
    )
  }
}

/** Returns the node's public key. For a malformed id it returns undefined, which matches no signer. */
export function keyOf(node: NodeId): PublicKey | undefined {
  try {
    return publicKeyOf(node)
  } catch {
    return undefined
  }
}

/**
 * Throws `refused` if the node is revoked. The code is not `unauthorized`, because the peer that relayed the node's
 * statement may not know of the revocation yet.
 */
export function assertNotRevoked(authority: Authority, node: NodeId): void {
  if (authority.revoked.has(node)) throw new FleetError('refused', `node ${node} was revoked`)
}

/**
 * Throws `refused` if the signer's clock is too far ahead. The code is not `unauthorized`, because this host's own
 * clock may be the wrong one.
 */
export function assertNotFromTheFuture(statement: Statement<unknown>, now: Millis): void {
  const ahead = statement.clock - now
  if (ahead > LIMITS.clockSkew) {
    throw new FleetError(
      'refused',
      `${statement.domain}: signed ${Math.round(ahead / 1000)} s in the future; synchronize the clocks of both hosts`,
    )
  }
}
