import type { Context } from '../context.ts'
import type { Signer } from '../trust/signer.ts'
import { abortSeparately, canSupersede } from './legacy/separate-abort.ts'
import { signOrder } from './order.ts'
import { type Drafted, type DraftRequest, draftPlan, type PlanScope } from './start.ts'

/** An app's unfinished rollout, which the next plan aborts. */
export interface Superseded {
  readonly generation: number
  /** The reason to record for the abort. By default it names the new version. */
  readonly reason?: string
}

/**
 * Like `draftPlan`, for a plan that may supersede a rollout. The signed abort is submitted with the plan, so that either
 * both take effect or neither does.
 */
export async function draftToSupersede(
  context: Context,
  signer: Signer,
  request: DraftRequest,
  { superseded, ...scope }: PlanScope & { readonly superseded?: Superseded | undefined },
): Promise<Drafted> {
  if (superseded === undefined) return draftPlan(context, signer.authority, request, scope)
  if (!(await canSupersede(context))) return abortSeparately(context, signer, request, scope, superseded)
  const { generation } = superseded
  const drafted = await draftPlan(context, signer.authority, request, { ...scope, supersedes: generation })
  const { reason = `superseded by ${drafted.plan.version}` } = superseded
  const abort = await signOrder(context, { group: request.group, generation, verb: 'abort', reason }, signer)
  return { ...drafted, abort }
}
