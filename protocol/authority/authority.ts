import { FleetError } from '../errors.ts'
import type { Digest, FleetId, Millis, NodeId } from '../ids.ts'
import { open, type Statement } from '../statement.ts'
import { CERTIFICATE, INVITE, type Invite, REVOCATION, type Revocation } from '../statements/admission.ts'
import type { CopiesOrder } from '../statements/copies.ts'
import type { NodeRecord } from '../statements/member.ts'
import { POLICY, type Policy } from '../statements/policy.ts'
import type { Plan } from '../statements/rollout.ts'
import { assertOperator, isOperators, keyOf, missing, wasEverOperator } from './checks.ts'
import { planGrants } from './grants.ts'

/**
 * Who may say what. A value: every change gives a new one. Holds the whole policy chain from policy 1, because older
 * certificates hang from older operators, and the revocations.
 */
export interface Authority {
  readonly fleet: FleetId
  /** From policy 1 to the current one; never empty. */
  readonly chain: readonly Statement<Policy>[]
  readonly policy: Policy
  readonly revoked: ReadonlyMap<NodeId, Statement<Revocation>>
}

/** The authority of a fleet from its policy chain. Throws `unauthorized` or `corrupt` unless every link holds. */
export function authorityFrom(chain: readonly Uint8Array[], expected?: FleetId): Authority {
  const [first, ...rest] = chain
  if (first === undefined) throw new FleetError('bad-input', 'a policy chain has at least policy 1')
  const root = open(POLICY, '', first)
  if (expected !== undefined && (root.id as string) !== expected) {
    throw new FleetError(
      'unauthorized',
      `policy 1 is that of fleet ${root.id.slice(0, 12)}, not of fleet ${expected.slice(0, 12)}`,
    )
  }
  if (root.body.version !== 1 || root.body.previous !== null)
    throw new FleetError('unauthorized', 'a fleet begins with policy 1')
  assertThreshold(root, root.body)
  const fleet = root.id as string as FleetId
  return rest.reduce(withPolicy, { fleet, chain: [root], policy: root.body, revoked: new Map() })
}

/** The authority after one more policy. The current policy again is a no-op. */
export function withPolicy(authority: Authority, bytes: Uint8Array): Authority {
  const current = authority.chain.at(-1)!
  // Known good, and not to be verified five hundred times for a token that holds it as often.
  if (Buffer.compare(bytes, current.bytes) === 0) return authority
  const next = open(POLICY, authority.fleet, bytes)
  if (next.id === current.id) return authority
  if (next.body.version !== authority.policy.version + 1 || next.body.previous !== current.id) {
    throw new FleetError(
      'conflict',
      `policy ${next.body.version} does not follow policy ${authority.policy.version}, which is the current one`,
    )
  }
  assertThreshold(next, authority.policy)
  assertThreshold(next, next.body)
  return { ...authority, chain: [...authority.chain, next], policy: next.body }
}

/** The authority after one more revocation. That of an operator who was removed gives way to one of an operator who stayed: who joins believes no other. */
export function withRevocation(authority: Authority, bytes: Uint8Array): Authority {
  const revocation = open(REVOCATION, authority.fleet, bytes)
  const known = authority.revoked.get(revocation.body.node)
  // Said again since by one who is: members keep both, and neither is a fault of who passes it on.
  if (known !== undefined && isOperators(authority, known) && wasEverOperator(authority, revocation)) return authority
  assertOperator(authority, revocation)
  return { ...authority, revoked: new Map(authority.revoked).set(revocation.body.node, revocation) }
}

/**
 * The authority after a revocation that this node took before and kept, in the order in which it took them. Whoever signed it was an
 * operator then; that the fleet has other operators now does not bring a node back.
 */
export function withKeptRevocation(authority: Authority, bytes: Uint8Array): Authority {
  const revocation = open(REVOCATION, authority.fleet, bytes)
  if (!wasEverOperator(authority, revocation))
    throw new FleetError('unauthorized', `${revocation.domain}: not signed by an operator that this fleet ever had`)
  return { ...authority, revoked: new Map(authority.revoked).set(revocation.body.node, revocation) }
}

/** What a certificate that holds gives its node. */
export interface Admitted {
  readonly node: NodeId
  readonly invite: Statement<Invite>
  /**
   * True when the invite could still be used at `now`: not expired, and by an operator whom the current policy names. A
   * certificate that nobody has seen before is only taken then, so an operator who was removed can let nobody in any more.
   */
  readonly fresh: boolean
}

/** Checks the chain operator -> invite -> certificate. Throws `unauthorized` naming the link that fails, or `refused` for a node that was revoked. */
export function checkCertificate(authority: Authority, bytes: Uint8Array, now: Millis): Admitted {
  const certificate = open(CERTIFICATE, authority.fleet, bytes)
  const { node } = certificate.body
  const revocation = authority.revoked.get(node)
  if (revocation !== undefined) throw new FleetError('refused', `node ${node} was revoked: ${revocation.body.reason}`)
  const invite = open(INVITE, authority.fleet, certificate.body.invite)
  if (!wasEverOperator(authority, invite))
    throw new FleetError('unauthorized', 'the invite is not signed by an operator of this fleet')
  if (certificate.signers.length !== 1 || certificate.signers[0] !== invite.body.key) {
    throw new FleetError('unauthorized', 'the certificate is not signed with the key of its invite')
  }
  const current = invite.signers.some(key => authority.policy.operators.includes(key))
  return { node, invite, fresh: current && now <= invite.body.expires }
}

/** Throws `unauthorized` when a record claims another class, group, zone or tag than its invite allows. */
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
    if (record.tags[key] !== value) throw new FleetError('unauthorized', `the invite demands the tag ${key}=${value}`)
  }
}

/** How many more operators have to sign a plan before it counts; 0 when it does, or when a deployer of its app has signed. */
export const approvalsMissing = ({ policy }: Pick<Authority, 'policy'>, plan: Statement<Plan>): number =>
  planGrants(policy, plan).length > 0 ? 0 : missing(policy, plan)

/** How many more operators have to sign a policy before it follows the current one: of those whom that names, and of those whom it names itself. */
export const policyApprovalsMissing = (
  { policy }: Authority,
  next: Statement<Policy>,
): { readonly current: number; readonly own: number } => ({
  current: missing(policy, next),
  own: missing(next.body, next),
})

/** The voters that a group begins with: by the oldest policy that names them, because what was begun once is not begun again elsewhere. Undefined where none does. */
export function genesisVotersOf({ chain }: Authority, group: string): readonly NodeId[] | undefined {
  for (const { body } of chain) {
    const found = body.groups[group] ?? body.groups['*']
    if (found !== undefined) return found.genesisVoters
  }
  return undefined
}

/** Whether the current policy names somebody who signed it. What a key said that it names no more counts no longer, as that key's images do not. */
export const mayOrderCopies = ({ policy }: Authority, { signers }: Statement<CopiesOrder>): boolean =>
  signers.some(key => policy.operators.includes(key) || policy.publishers.includes(key))

/** Throws `unauthorized` when the policy does not let this node take pushes. */
export function assertMayPush(authority: Authority, node: NodeId): void {
  if (authority.policy.pushes !== 'publishers') return
  const key = keyOf(node)
  if (key === undefined || !authority.policy.publishers.includes(key))
    throw new FleetError(
      'unauthorized',
      `the policy lets publishers alone push, and the key of node ${node} is none of theirs`,
    )
}

/** True when a key that this image is endorsed with may publish images. */
export function isPublisher(authority: Authority, endorsement: Statement<{ image: Digest }>): boolean {
  return endorsement.signers.some(key => authority.policy.publishers.includes(key))
}

function assertThreshold(statement: Statement<Policy>, policy: Policy): void {
  if (policy.threshold > policy.operators.length)
    throw new FleetError(
      'unauthorized',
      `policy ${policy.version}: threshold ${policy.threshold} is more than its ${policy.operators.length} operators`,
    )
  const lacking = missing(policy, statement)
  if (lacking > 0) {
    throw new FleetError(
      'unauthorized',
      `policy ${statement.body.version} has ${policy.threshold - lacking} of the ${policy.threshold} signatures that policy ${policy.version} demands`,
    )
  }
}
