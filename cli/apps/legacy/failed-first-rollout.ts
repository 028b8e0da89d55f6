import type { RolloutStatusView } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { giveOrder } from '../../rollouts/order.ts'
import type { Signer } from '../../trust/signer.ts'

/**
 * Aborts an app's first rollout if it has failed and paused. Returns true if it was aborted. The voters normally end
 * such a rollout themselves, but not if the ledger is in the fleetd 0.1/0.2 format or an older fleetctl signed the
 * plan.
 */
export async function endFailedFirstRollout(
  context: Context,
  signer: Signer,
  { group, phase, failed, target, generation, reason }: RolloutStatusView,
  app: string,
): Promise<boolean> {
  if (phase !== 'paused' || failed === 0 || target !== null) return false
  const [found] = (await context.client.call('GET /v1/apps', { query: { app, group } })).apps
  if (found?.rollout?.generation !== generation) return false
  await giveOrder(context, { group, generation, verb: 'abort', reason }, signer)
  return true
}
