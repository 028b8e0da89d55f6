import { AGENT_LAYER, type Digest, type NodeId } from '../../../protocol/index.ts'
import { warn } from '../../apps/preflight.ts'
import { giveOrder, type Signer, withQuickPace } from '../../apps/roll-out.ts'
import type { Context } from '../../context.ts'
import { follow } from '../../rollouts/follow.ts'
import { alreadyDown } from '../../rollouts/plan/lint.ts'
import { draftPlan, type RolloutStartOptions, signAndSubmit } from '../../rollouts/start.ts'

const ROLLED_BACK = 3
const PAUSED = 4

export interface GroupUpgrade {
  readonly group: string
  /** Set if some hosts of the group are left out. */
  readonly hosts: readonly NodeId[] | undefined
  /** The generation that is rolling the image out already. */
  readonly generation: number | undefined
}

/** Rolls the image out to one group, and follows it. Returns the exit code. */
export async function upgradeGroup(
  context: Context,
  signer: Signer,
  { group, hosts, generation, image }: GroupUpgrade & { readonly image: Digest },
  options: RolloutStartOptions,
): Promise<number> {
  await abortFailedFirstUpgrade(context, signer, group)
  const start = async (): Promise<number> => {
    const request = { ...withQuickPace(options), group, layer: AGENT_LAYER, image }
    const { plan, draft, adjusted } = await draftPlan(context, signer.authority, request, { hosts })
    for (const warning of adjusted) warn(context, warning)
    if (draft.down.length > 0) warn(context, alreadyDown(plan, draft.down))
    // With a selector, the plan would also bind the hosts that are left out.
    const { select: _, ...rosterOnly } = plan
    return signAndSubmit(context, signer, hosts === undefined ? plan : rosterOnly, options)
  }
  const code = await (generation === undefined ? start() : follow(context, { group, generation, untilPaused: true }))
  if (code !== PAUSED || !(await abortFailedFirstUpgrade(context, signer, group))) return code
  warn(context, `the upgrade of group ${group} was aborted; the host that failed goes back to its packaged fleetd`)
  return ROLLED_BACK
}

/** With no image to go back to, a failed upgrade pauses, and would block every other rollout of its group. */
async function abortFailedFirstUpgrade(context: Context, signer: Signer, group: string): Promise<boolean> {
  const params = { group }
  const { phase, failed, target, generation, reason } = await context.client.call('GET /v1/rollouts/:group', { params })
  if (phase !== 'paused' || failed === 0 || target !== null) return false
  const { generations } = await context.client.call('GET /v1/rollouts/:group/history', { params })
  if (generations.find(each => each.generation === generation)?.layer !== AGENT_LAYER) return false
  await giveOrder(context, signer, { group, generation, verb: 'abort', reason })
  return true
}
