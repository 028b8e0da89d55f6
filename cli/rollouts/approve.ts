import { approvalsMissing, cosign, PLAN } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { assertOperator, readAuthority } from '../trust/authority.ts'
import { loadKey } from '../trust/keys/store.ts'
import { readStatement, saveStatement } from '../trust/statement-file.ts'
import { countSigned, describe, followPlan, submitPlan } from './approval.ts'
import { ensureSpareCopy, type SpareCopyOptions } from './spare-copy.ts'

interface Options extends SpareCopyOptions {
  readonly dryRun?: true
}

/** Adds a signature to a plan saved by another operator, and submits the plan once it has enough signatures. */
export async function approve(context: Context, file: string, options: Options): Promise<number | undefined> {
  const [authority, { members }] = await Promise.all([readAuthority(context), context.client.call('GET /v1/members')])
  const plan = await readStatement(file, PLAN, { fleet: authority.fleet, what: 'plan' })
  const names = new Map<string, string>(members.map(member => [member.id, member.name]))
  const roster = plan.body.roster.map(node => names.get(node) ?? node)
  if (options.dryRun === true) {
    context.show({ plan: plan.body, signers: plan.signers, ...countSigned(authority, plan) }, () =>
      describe(plan, roster),
    )
    return
  }
  const operator = await loadKey(context)
  assertOperator(authority, operator.publicKey, context.keyFile)
  context.hint(describe(plan, roster))
  const approved = cosign(PLAN, plan, operator)
  if (approvalsMissing(authority, approved) === 0) {
    await ensureSpareCopy(context, plan.body, options)
    return followPlan(context, plan.body, await submitPlan(context, approved), options)
  }
  await saveStatement(file, approved, { fresh: false })
  const count = countSigned(authority, approved)
  context.show(
    { file, ...count },
    () => `${file} has ${count.signed} of ${count.needed} signatures; pass it to the next operator`,
  )
}
