import { FleetError } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { warnOfIgnored } from '../input/flag-warnings.ts'
import { groupOr } from '../nodes/find.ts'
import { oneLine } from './follow.ts'
import { giveOrder, saveOrder } from './order.ts'
import { rolloutStart } from './start.ts'
import { findRepeat, undoRepeat } from './undo-repeat.ts'

interface Options {
  readonly group?: string
  readonly reason?: string
  readonly to?: number
  readonly detach?: true
  readonly force?: true
  readonly sign?: string
}

/**
 * Rolls back the newest generation with an undo order. With `--to`, starts a new plan without canaries for an earlier
 * generation's image, as it does for a repeat (see undo-repeat.ts). All of them respect the budget.
 */
export async function undo(context: Context, options: Options): Promise<number | undefined> {
  const group = await groupOr(context, options.group)
  if (options.to !== undefined) return backTo(context, group, options.to, options)
  const repeat = await findRepeat(context, group)
  if (repeat !== undefined) return undoRepeat(context, repeat, options)
  warnOfIgnored(context, options, ['force'], 'without --to')
  const order = { group, verb: 'undo', reason: options.reason ?? '' } as const
  if (options.sign !== undefined) return saveOrder(context, order, options.sign)
  const status = await giveOrder(context, order)
  context.show(status, () => oneLine(status))
  context.hint(`Follow it with: fleetctl rollout status --group ${group} --watch`)
  return
}

async function backTo(context: Context, group: string, to: number, options: Options): Promise<number> {
  const { reason, detach, force, sign } = options
  const { generations } = await context.client.call('GET /v1/rollouts/:group/history', { params: { group } })
  const target = generations.find(past => past.generation === to)
  if (target === undefined)
    throw new FleetError(
      'not-found',
      `group ${group} has no generation ${to} in its history; see: fleetctl rollout history --group ${group}`,
    )
  if (target.phase !== 'done')
    throw new FleetError(
      'refused',
      `cannot go back to generation ${to} of group ${group}: it is ${target.phase}, not done`,
    )
  return rolloutStart(context, {
    layer: target.layer,
    image: target.image.digest,
    group,
    strategy: 'rolling',
    reason: reason ?? `back to generation ${to}`,
    ...(detach === undefined ? {} : { detach }),
    ...(force === undefined ? {} : { force }),
    ...(sign === undefined ? {} : { sign }),
  })
}
