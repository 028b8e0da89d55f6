import {
  type Authority,
  assertPolicyUnderstood,
  type Digest,
  FleetError,
  type FleetId,
  type KeyPair,
  LIMITS,
  type Millis,
  POLICY,
  type Policy,
  type PolicyView,
  policyApprovalsMissing,
  REVOCATION,
  type Revocation,
  type Statement,
  sign,
  toDocument,
} from '../../../protocol/index.ts'
import { oldDaemon } from '../../apps/legacy/old-daemon.ts'
import type { Context } from '../../context.ts'
import { plural } from '../../output/text.ts'
import { renewRecoveries } from '../../rollouts/ledger/renew-recoveries.ts'
import { readAuthority } from '../authority.ts'
import { loadKey } from '../keys/store.ts'
import { saveStatement } from '../statement-file.ts'
import { changes, nextPolicy, policyWarnings } from './change.ts'
import { type PolicyFile, readPolicyFile } from './file.ts'
import { withAllExceptions } from './stack-deployers.ts'

export interface PolicyApplyOptions {
  readonly dryRun?: true
  /** Save the signed policy to this file instead of submitting it. */
  readonly sign?: string
  /** The digest of the policy that the edited file was based on. */
  readonly after?: Digest
}

/** Builds the next policy from a file, signs it, and submits it or saves it for others to sign. */
export async function applyPolicyFile(context: Context, file: string, options: PolicyApplyOptions): Promise<void> {
  const { after } = options
  const authority = await readAuthority(context)
  // Reject the edit if the policy has changed since editing began. Applying the edit would revert that change, which
  // might be the removal of a stolen key.
  if (after !== undefined && authority.chain.at(-1)!.id !== after)
    throw new FleetError(
      'conflict',
      `the policy was changed while you were editing it: it is now version ${authority.policy.version}`,
    )
  const wanted = await readPolicyFile(context, file)
  // `policy edit` showed `deployers` and `signedOrders` to the user, so treat their absence as a deliberate removal.
  return applyPolicy(
    context,
    authority,
    after === undefined ? wanted : { deployers: [], stackDeployers: [], signedOrders: false, ...wanted },
    options,
  )
}

export async function applyPolicy(
  context: Context,
  authority: Authority,
  wanted: PolicyFile,
  { dryRun, sign: saveTo }: PolicyApplyOptions,
): Promise<void> {
  const drafted = nextPolicy(authority, wanted)
  await assertMembersUnderstand(context, authority, drafted)
  const next = await withAllExceptions(context, authority.policy, drafted)
  const changed = changes(authority.policy, next)
  if (changed.length === 0) {
    const { version } = authority.policy
    // Revocations and ledger recoveries that only former operators signed need a new signature. Add it even if the
    // policy is unchanged, because an earlier run may have been interrupted before that step.
    if (dryRun !== true) {
      await renewRevocations(context, authority, () => loadKey(context))
      await renewRecoveries(context, () => loadKey(context))
    }
    context.show({ version, changes: [] }, () => `no changes: policy ${version} already has these settings`)
    return
  }
  if (dryRun === true) {
    showChange(context, authority, next)
    return
  }
  const operator = await signer(context, authority, next)
  context.hint(describe(authority, next, operator))
  const signed = sign(POLICY, authority.fleet, Date.now() as Millis, next, [operator])
  if (saveTo !== undefined) {
    await saveStatement(saveTo, signed, { fresh: true })
    showSaved(context, authority, signed, saveTo)
    return
  }
  const lacking = stillMissing(authority, signed)
  if (lacking !== undefined)
    throw new FleetError(
      'refused',
      `cannot apply the new policy yet: it needs ${lacking}; save your signature with --sign FILE, and have others run: fleetctl policy approve FILE`,
    )
  await submitPolicy(context, authority, signed, operator)
}

/** Throws `refused` if any member is too old for the next policy. fleetctl checks this because old daemons do not. */
export async function assertMembersUnderstand({ client }: Context, { policy }: Authority, next: Policy): Promise<void> {
  assertPolicyUnderstood(policy, next, (await client.call('GET /v1/members')).members)
}

/** Loads the signing key. Throws `refused` unless it is an operator in the current or the next policy. */
export async function signer(context: Context, { policy }: Authority, next: Policy): Promise<KeyPair> {
  const key = await loadKey(context)
  if (![...policy.operators, ...next.operators].includes(key.publicKey))
    throw new FleetError(
      'refused',
      `the key ${context.keyFile} is not an operator in either policy ${policy.version} or the new policy; choose a different key with --key`,
    )
  return key
}

/** Describes the signatures that a policy still needs. Undefined if it has them all. */
export function stillMissing(authority: Authority, next: Statement<Policy>): string | undefined {
  const { current, own } = policyApprovalsMissing(authority, next)
  const of = (count: number, version: number): string[] =>
    count === 0 ? [] : [`${plural(count, 'more signature')} from the operators of policy ${version}`]
  const parts = [...of(current, authority.policy.version), ...of(own, next.body.version)]
  return parts.length === 0 ? undefined : parts.join(' and ')
}

/** Summarizes a policy change for the operator who is about to sign it. */
export function describe(authority: Authority, next: Policy, operator?: KeyPair): string {
  return [
    `policy ${next.version}:`,
    ...changes(authority.policy, next).map(change => `  ${change}`),
    ...policyWarnings(authority.policy, next, operator?.publicKey).map(warning => `Warning: ${warning}.`),
  ].join('\n')
}

export function showChange(context: Context, authority: Authority, next: Policy): void {
  const { policy } = authority
  context.show(
    { policy: next, changes: changes(policy, next), warnings: policyWarnings(policy, next, undefined) },
    () => describe(authority, next),
  )
}

export function showSaved(context: Context, authority: Authority, signed: Statement<Policy>, file: string): void {
  const lacking = stillMissing(authority, signed)
  context.show(
    { file, version: signed.body.version, missing: policyApprovalsMissing(authority, signed) },
    () =>
      `${file} ${lacking === undefined ? 'has all signatures' : `needs ${lacking}`}; next: fleetctl policy approve ${file}`,
  )
}

export async function submitPolicy(
  context: Context,
  { fleet }: Authority,
  signed: Statement<Policy>,
  operator: KeyPair,
): Promise<void> {
  const revocations = await revocationsFor(context, fleet, signed.body, operator)
  const body = { statement: toDocument(signed.bytes), ...(revocations.length > 0 && { revocations }) }
  const view = await context.client.call('POST /v1/policy', { body })
  if (revocations.length > 0) hintAtRenewal(context, revocations.length)
  await renewRevocations(context, view, async () => operator)
  await renewRecoveries(context, async () => operator)
  context.show(view, () => `policy ${view.policy.version} is in force here, and is spreading to the other members`)
}

/**
 * Signs the revocations again whose signers the next policy removes. They are sent with the policy, so that an
 * interrupted fleetctl cannot leave revoked nodes acceptable to hosts that join later.
 */
async function revocationsFor(context: Context, fleet: FleetId, next: Policy, operator: KeyPair): Promise<string[]> {
  const orphaned = next.operators.includes(operator.publicKey) ? await orphanedBy(context, next) : []
  if (orphaned.length === 0 || (await oldDaemon(context, 'takesRevocationsWithPolicy')) !== undefined) return []
  return orphaned.slice(0, LIMITS.revocationsWithPolicy).map(each => signAgain(fleet, each, operator))
}

async function orphanedBy({ client }: Context, { operators }: Policy): Promise<Revocation[]> {
  const { revocations } = await client.call('GET /v1/revocations')
  return revocations.filter(({ by }) => !by.some(key => operators.includes(key)))
}

const signAgain = (fleet: FleetId, { node, reason }: Revocation, operator: KeyPair): string =>
  toDocument(sign(REVOCATION, fleet, Date.now() as Millis, { node, reason }, [operator]).bytes)

const hintAtRenewal = (context: Context, count: number): void =>
  context.hint(
    `re-signed ${plural(count, 'revocation')} originally signed by former operators, so that new hosts accept them`,
  )

/** Re-signs the revocations that only former operators signed. Hosts that join later would reject them. */
async function renewRevocations(
  context: Context,
  { fleet, policy }: Pick<PolicyView, 'fleet' | 'policy'>,
  key: () => Promise<KeyPair>,
): Promise<void> {
  const orphaned = await orphanedBy(context, policy)
  if (orphaned.length === 0) return
  const which = plural(orphaned.length, 'revocation')
  const operator = await key()
  if (!policy.operators.includes(operator.publicKey)) {
    context.hint(
      `Warning: new hosts will ignore the ${which} signed by removed operators. A remaining operator must run: ${orphaned.map(({ node, reason }) => `fleetctl revoke ${node} --reason ${JSON.stringify(reason)}`).join('; ')}`,
    )
    return
  }
  for (const each of orphaned)
    await context.client.call('POST /v1/revocations', { body: { statement: signAgain(fleet, each, operator) } })
  hintAtRenewal(context, orphaned.length)
}
