import type { RolloutStatusView } from '../../protocol/api/index.ts'
import {
  FleetError,
  grantsOf,
  type Millis,
  ORDER,
  type Order,
  orderSchema,
  type Statement,
  sign,
  toDocument,
} from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { oneLine } from '../follow.ts'
import { groupOr } from '../nodes.ts'
import { checked } from './checked.ts'
import { assertOperator, readAuthority } from './fleet.ts'
import { keep } from './kept.ts'
import { loadKey } from './key-store.ts'

interface Options {
  readonly group?: string
  readonly reason?: string
  /** Where the order is kept instead of given. */
  readonly sign?: string
}

/** The command that gives one order about the newest generation of a group. */
export const orders =
  (verb: Exclude<Order['verb'], 'write-off'>) =>
  async (context: Context, options: Options): Promise<undefined> => {
    const group = await groupOr(context, options.group)
    const order = { group, verb, reason: options.reason ?? '' }
    if (options.sign !== undefined) return keepOrder(context, order, options.sign)
    const status = await giveOrder(context, order)
    context.show(status, () => oneLine(status))
    if (verb === 'undo' || verb === 'resume' || verb === 'promote')
      context.hint(`Follow it with: fleetctl rollout status --group ${group} --watch`)
    return
  }

type Given = Omit<Order, 'generation'>

/** Signs an order about the group's newest generation and submits it. */
export async function giveOrder(context: Context, order: Given): Promise<RolloutStatusView> {
  const signed = await signOrder(context, order)
  return context.client.call('POST /v1/orders', { body: { statement: toDocument(signed.bytes) } })
}

/** Signs it and keeps it in a file, for whoever hands it in. */
export async function keepOrder(context: Context, order: Given, file: string): Promise<undefined> {
  const signed = await signOrder(context, order)
  await keep(file, signed, { fresh: true })
  const { verb, group, generation } = signed.body
  context.show(
    { file, verb, group, generation },
    () => `${file} holds the order to ${verb} generation ${generation} of group ${group}; hand it in on the web page`,
  )
  return
}

async function signOrder(context: Context, order: Given): Promise<Statement<Order>> {
  const { client } = context
  const operator = await loadKey(context)
  const [authority, { generation }] = await Promise.all([
    readAuthority(context),
    client.call('GET /v1/rollouts/:group', { params: { group: order.group } }),
  ])
  // The daemon checks that a deployer's order is about its own app.
  if (grantsOf(authority.policy, [operator.publicKey]).length === 0 || order.verb === 'write-off')
    assertOperator(authority, operator.publicKey, context.keyFile)
  // Hosts restart and are drained under permits before the first rollout too, and may not come back.
  if (generation === 0 && order.verb !== 'write-off')
    throw new FleetError('conflict', `group ${order.group} has had no rollout yet`)
  const body = checked(orderSchema, { ...order, generation })
  return sign(ORDER, authority.fleet, Date.now() as Millis, body, [operator])
}
