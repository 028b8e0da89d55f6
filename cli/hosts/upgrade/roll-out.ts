import { AGENT_LAYER, type Digest, type NodeId } from '../../../protocol/index.ts'
import { warn } from '../../apps/deploy/preflight.ts'
import { withAppDefaults } from '../../apps/deploy/roll-out.ts'
import type { Context } from '../../context.ts'
import { readRollout } from '../../rollouts/find.ts'
import { follow } from '../../rollouts/follow.ts'
import { giveOrder } from '../../rollouts/order.ts'
import { draftPlan, type RolloutStartOptions, warnOfDelays } from '../../rollouts/start.ts'
import { signAndSubmit } from '../../rollouts/submit.ts'
import type { Signer } from '../../trust/signer.ts'

const ROLLED_BACK = 3

export interface GroupUpgrade {
  readonly group: string
  /** The hosts to upgrade, or undefined for the whole group. */
  readonly hosts: readonly NodeId[] | undefined
  /** The generation of a rollout of this image that is already in progress, if any. */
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
    const request = { ...withAppDefaults(options), group, layer: AGENT_LAYER, image }
    // `rosterOnly` omits the plan's host selector, which would otherwise also match the excluded hosts.
    const drafted = await draftPlan(context, signer.authority, request, { hosts, rosterOnly: hosts !== undefined })
    warnOfDelays(context, drafted)
    return signAndSubmit(context, signer, drafted, options)
  }
  const code = await (generation === undefined
    ? start()
    : follow(context, { group, app: AGENT_LAYER, generation, untilPaused: true }))
  if (code === 0 || code === ROLLED_BACK || !(await abortFailedFirstUpgrade(context, signer, group))) return code
  warn(
    context,
    `the upgrade of group ${group} was aborted; the host that failed is reverting to the fleetd from its installed package`,
  )
  return ROLLED_BACK
}

/**
 * Returns true if the group's first upgrade has failed, after aborting that rollout if no voter has done so yet. A
 * first upgrade has no image to roll back to, so it would otherwise stay paused and block the next upgrade.
 */
async function abortFailedFirstUpgrade(context: Context, signer: Signer, group: string): Promise<boolean> {
  const params = { group }
  const { phase, failed, target, generation, reason } = await readRollout(context, { group, app: AGENT_LAYER })
  if ((phase !== 'paused' && phase !== 'aborted') || failed === 0 || target !== null) return false
  const { generations } = await context.client.call('GET /v1/rollouts/:group/history', { params })
  if (generations.find(each => each.generation === generation)?.layer !== AGENT_LAYER) return false
  if (phase === 'paused') await giveOrder(context, { group, generation, verb: 'abort', reason }, signer)
  return true
}
