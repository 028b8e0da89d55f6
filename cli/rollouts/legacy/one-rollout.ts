// Daemons on 0.1 and 0.2 report one rollout per group, without its layer. The layer must be looked up in the history.

import type { RolloutStatusView } from '../../../protocol/api/index.ts'
import { FleetError } from '../../../protocol/errors.ts'
import type { Context } from '../../context.ts'

export async function assertNewestIsOf(
  { client }: Context,
  { group, generation }: RolloutStatusView,
  app: string,
): Promise<void> {
  const { generations } = await client.call('GET /v1/rollouts/:group/history', { params: { group } })
  const layer = generations.find(past => past.generation === generation)?.layer ?? app
  if (layer !== app)
    throw new FleetError(
      'conflict',
      `the newest rollout of group ${group} is for ${layer}, and this daemon is too old to select the rollout of ${app}; see: fleetctl rollout history --group ${group}`,
    )
}
