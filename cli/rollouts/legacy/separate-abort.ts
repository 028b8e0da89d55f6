// fleetd 0.1 to 0.3 cannot take an abort and a plan in one request.
import { toFleetError } from '../../../protocol/index.ts'
import { oldDaemon } from '../../apps/legacy/old-daemon.ts'
import type { Context } from '../../context.ts'
import type { Signer } from '../../trust/signer.ts'
import { giveOrder } from '../order.ts'
import { type Drafted, type DraftRequest, draftPlan, type PlanScope, planFrom, readDraft } from '../start.ts'

export const canSupersede = async (context: Context): Promise<boolean> =>
  (await oldDaemon(context, 'supersedesRollouts')) === undefined

/** Aborts a rollout unless it has ended, and drafts the next plan. A plan that would be refused aborts nothing. */
export async function abortSeparately(
  context: Context,
  signer: Signer,
  request: DraftRequest,
  scope: PlanScope,
  { generation, reason }: { readonly generation: number; readonly reason?: string },
): Promise<Drafted> {
  const { draft, members } = await readDraft(context, request, scope)
  const phase = (draft.waitsFor?.generation ?? draft.generation - 1) === generation ? 'aborted' : draft.phase
  const { plan } = planFrom({ draft: { ...draft, phase }, members }, signer.authority, request, scope)
  const order = { group: plan.group, generation, reason: reason ?? `superseded by ${plan.version}` }
  await giveOrder(context, { ...order, verb: 'abort' }, signer).catch((error: unknown) => {
    if (toFleetError(error).detail?.refused !== 'phase') throw error
  })
  return draftPlan(context, signer.authority, request, scope)
}
