import { FleetError } from '../errors.ts'
import type { Digest, FleetId, Millis, NodeId } from '../identity/ids.ts'
import { CERTIFICATE, type Certificate, type Invite, REVOCATION } from '../statements/admission.ts'
import type { CopiesOrder } from '../statements/copies.ts'
import type { NodeRecord } from '../statements/member.ts'
import { POLICY, type Policy } from '../statements/policy.ts'
import type { Plan } from '../statements/rollout.ts'
import { open, type Statement } from '../statements/statement.ts'
import { assertOperator, isSignedByOperator, keyOf, signaturesMissing, wasEverOperator } from './checks.ts'
import { planGrants } from './grants.ts'
import { inviteOf } from './invites.ts'
import type { Authority } from './types.ts'

/** Verifies a policy chain and builds its authority. Throws `unauthorized` or `corrupt` on an invalid link. */
export function authorityFrom(chain: readonly Uint8Array[], expected?: FleetId): Authority {
  const [first, ...rest] = chain
  if (first === undefined)
    throw new FleetError(
      'bad-input',
      'the policy chain is empty; it must contain at least the initial policy (version 1)',
    )
  const root = open(POLICY, '', first)
  if (expected !== undefined && (root.id as string) !== expected) {
    throw new FleetError(
      'unauthorized',
      `the initial policy (version 1) belongs to fleet ${root.id.slice(0, 12)}, not to fleet ${expected.slice(0, 12)}`,
    )
  }
  if (root.body.version !== 1 || root.body.previous !== null)
    throw new FleetError(
      'unauthorized',
      'invalid policy chain: the first policy must be version 1 and have no predecessor',
    )
  assertThreshold(root, root.body)
  const fleet = root.id as string as FleetId
  return rest.reduce(withPolicy, { fleet, chain: [root], policy: root.body, revoked: new Map() })
}

/** Verifies the next policy and returns the updated authority. Passing the current policy again is a no-op. */
export function withPolicy(authority: Authority, bytes: Uint8Array): Authority {
  const current = authority.chain.at(-1)!
  // If this is the current policy again, skip the signature checks. Otherwise a token that repeats one policy many
  // times would be expensive to verify.
  if (Buffer.compare(bytes, current.bytes) === 0) return authority
  const next = open(POLICY, authority.fleet, bytes)
  if (next.id === current.id) return authority
  if (next.body.version !== authority.policy.version + 1 || next.body.previous !== current.id) {
    throw new FleetError(
      'conflict',
      `policy version ${next.body.version} is not based on the current policy (version ${authority.policy.version})`,
    )
  }
  assertThreshold(next, authority.policy)
  assertThreshold(next, next.body)
  return { ...authority, chain: [...authority.chain, next], policy: next.body }
}

/**
 * Adds a node revocation. A revocation signed by a current operator replaces one signed by a removed operator, because
 * newly joined nodes would reject the removed operator's signature.
 */
export function withRevocation(authority: Authority, bytes: Uint8Array): Authority {
  const revocation = open(REVOCATION, authority.fleet, bytes)
  const known = authority.revoked.get(revocation.body.node)
  // If a current operator has already revoked this node, keep that revocation. Ignore the new one without an error even
  // if a former operator signed it, because members may still forward such revocations.
  if (known !== undefined && isSignedByOperator(authority, known) && wasEverOperator(authority, revocation))
    return authority
  assertOperator(authority, revocation)
  return { ...authority, revoked: new Map(authority.revoked).set(revocation.body.node, revocation) }
}

/**
 * Reloads a revocation from this node's disk. Revocations must be reloaded in their original order. The signer may be a
 * former operator, because removing an operator does not undo their revocations.
 */
export function withStoredRevocation(authority: Authority, bytes: Uint8Array): Authority {
  const revocation = open(REVOCATION, authority.fleet, bytes)
  if (!wasEverOperator(authority, revocation))
    throw new FleetError(
      'unauthorized',
      `${revocation.domain}: not signed by any current or former operator of this fleet`,
    )
  return { ...authority, revoked: new Map(authority.revoked).set(revocation.body.node, revocation) }
}

/** The result of verifying a certificate. */
export interface Admitted {
  readonly node: NodeId
  readonly certificate: Statement<Certificate>
  readonly invite: Statement<Invite>
  /**
   * Whether the invite is still usable: unexpired and signed by a current operator. A new certificate is accepted only
   * if this is true, so a removed operator cannot admit nodes.
   */
  readonly fresh: boolean
}

/**
 * Verifies the chain operator -> invite -> certificate. Throws `unauthorized`, naming the invalid link, or `refused` if
 * the node was revoked.
 */
export function checkCertificate(authority: Authority, bytes: Uint8Array, now: Millis): Admitted {
  const certificate = open(CERTIFICATE, authority.fleet, bytes)
  const { node } = certificate.body
  const revocation = authority.revoked.get(node)
  if (revocation !== undefined) throw new FleetError('refused', `node ${node} was revoked: ${revocation.body.reason}`)
  const invite = inviteOf(authority, certificate)
  const current = invite.signers.some(key => authority.policy.operators.includes(key))
  return { node, certificate, invite, fresh: current && now <= invite.body.expires }
}

/** Throws `unauthorized` if a record claims a class, group, zone or tag that its invite does not allow. */
export function assertWithinInvite(
  record: Pick<NodeRecord, 'class' | 'group' | 'zone' | 'tags'>,
  invite: Invite,
): void {
  for (const field of ['class', 'group', 'zone'] as const) {
    if (invite[field] !== undefined && invite[field] !== record[field]) {
      throw new FleetError(
        'unauthorized',
        `the invite is for ${field} ${invite[field]}, not ${record[field]}; start with --${field} ${invite[field]} or ask for another invite`,
      )
    }
  }
  for (const [key, value] of Object.entries(invite.tags ?? {})) {
    if (record.tags[key] !== value) throw new FleetError('unauthorized', `the invite requires the tag ${key}=${value}`)
  }
}

/**
 * Returns the number of operator signatures that a plan still needs. Returns 0 if a deployer for the plan's app has
 * signed the plan.
 */
export const approvalsMissing = ({ policy }: Pick<Authority, 'policy'>, plan: Statement<Plan>): number =>
  planGrants(policy, plan).length > 0 ? 0 : signaturesMissing(policy, plan)

/**
 * Returns the number of signatures that a new policy still needs, counted separately for the current policy's operators
 * and the new policy's operators.
 */
export const policyApprovalsMissing = (
  { policy }: Authority,
  next: Statement<Policy>,
): { readonly current: number; readonly own: number } => ({
  current: signaturesMissing(policy, next),
  own: signaturesMissing(next.body, next),
})

/**
 * Returns a group's initial voters from the oldest policy that covers the group. Later policies are ignored, so that
 * they cannot start a second ledger for the group.
 */
export function genesisVotersOf({ chain }: Authority, group: string): readonly NodeId[] | undefined {
  for (const { body } of chain) {
    const found = body.groups[group] ?? body.groups['*']
    if (found !== undefined) return found.genesisVoters
  }
  return undefined
}

/**
 * Whether a current operator or publisher signed this request to keep copies of an image. Like an image, the request
 * becomes invalid when its signing key is removed from the policy.
 */
export const mayOrderCopies = ({ policy }: Authority, { signers }: Statement<CopiesOrder>): boolean =>
  signers.some(key => policy.operators.includes(key) || policy.publishers.includes(key))

/** Throws `unauthorized` if the policy does not let this node accept registry pushes. */
export function assertMayPush(authority: Authority, node: NodeId): void {
  if (authority.policy.pushes !== 'publishers') return
  const key = keyOf(node)
  if (key === undefined || !authority.policy.publishers.includes(key))
    throw new FleetError(
      'unauthorized',
      `the policy allows only publishers to push, and the key of node ${node} is not a publisher key`,
    )
}

/** Whether a current publisher signed the endorsement. */
export function isPublisher(authority: Authority, endorsement: Statement<{ image: Digest }>): boolean {
  return endorsement.signers.some(key => authority.policy.publishers.includes(key))
}

function assertThreshold(statement: Statement<Policy>, policy: Policy): void {
  if (policy.threshold > policy.operators.length)
    throw new FleetError(
      'unauthorized',
      `policy ${policy.version}: the signature threshold ${policy.threshold} is more than the number of operators (${policy.operators.length})`,
    )
  const lacking = signaturesMissing(policy, statement)
  if (lacking > 0) {
    throw new FleetError(
      'unauthorized',
      `policy ${statement.body.version} has only ${policy.threshold - lacking} of the ${policy.threshold} signatures required by policy ${policy.version}`,
    )
  }
}
