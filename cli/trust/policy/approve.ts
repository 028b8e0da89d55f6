import { cosign, FleetError, POLICY } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { readAuthority } from '../authority.ts'
import { readStatement, saveStatement } from '../statement-file.ts'
import {
  assertMembersUnderstand,
  describe,
  showChange,
  showSaved,
  signer,
  stillMissing,
  submitPolicy,
} from './apply.ts'

/** Adds a signature to a policy saved by another operator, and submits the policy once it has enough signatures. */
export async function policyApprove(
  context: Context,
  file: string,
  { dryRun }: { readonly dryRun?: true },
): Promise<void> {
  const authority = await readAuthority(context)
  const next = await readStatement(file, POLICY, { fleet: authority.fleet, what: 'policy' })
  const { policy, chain } = authority
  if (next.body.version !== policy.version + 1 || next.body.previous !== chain.at(-1)!.id)
    throw new FleetError(
      'conflict',
      `${file} holds policy ${next.body.version}, which is not based on the current policy ${policy.version}; create it again with: fleetctl policy apply`,
    )
  await assertMembersUnderstand(context, authority, next.body)
  if (dryRun === true) {
    showChange(context, authority, next.body)
    return
  }
  const operator = await signer(context, authority, next.body)
  context.hint(describe(authority, next.body, operator))
  const approved = cosign(POLICY, next, operator)
  if (stillMissing(authority, approved) === undefined) await submitPolicy(context, authority, approved, operator)
  else {
    await saveStatement(file, approved, { fresh: false })
    showSaved(context, authority, approved, file)
  }
}
