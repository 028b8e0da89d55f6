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
import { checked } from '../input/checked.ts'
import { groupOr } from '../nodes/find.ts'
import { assertOperator, readAuthority } from '../trust/authority.ts'
import { loadKey } from '../trust/keys/store.ts'
import { saveStatement } from '../trust/statement-file.ts'
import { oneLine } from './follow.ts'

interface Options {
  readonly group?: string
  readonly reason?: string
  /** Save the signed order to this file instead of submitting it. */
  readonly sign?: string
}

/** Returns the action that sends `verb` for a group's newest generation. */
export const orders =
  (verb: Exclude<Order['verb'], 'write-off'>) =>
  async (context: Context, options: Options): Promise<undefined> => {
    const group = await groupOr(context, options.group)
    const order = { group, verb, reason: options.reason ?? '' }
    if (options.sign !== undefined) return saveOrder(context, order, options.sign)
    const status = await giveOrder(context, order)
    context.show(status, () => oneLine(status))
    if (verb === 'undo' || verb === 'resume' || verb === 'promote')
      context.hint(`Follow it with: fleetctl rollout status --group ${group} --watch`)
    return
  }

/** Without a generation, an order is for the newest. */
type OrderRequest = Omit<Order, 'generation'> & { readonly generation?: number }

/** Signs an order about the group's newest generation and submits it. */
export async function giveOrder(context: Context, order: OrderRequest): Promise<RolloutStatusView> {
  const signed = await signOrder(context, order)
  return context.client.call('POST /v1/orders', { body: { statement: toDocument(signed.bytes) } })
}

/** Signs an order and saves it to a file, to be submitted later. */
export async function saveOrder(context: Context, order: OrderRequest, file: string): Promise<undefined> {
  const signed = await signOrder(context, order)
  await saveStatement(file, signed, { fresh: true })
  const { verb, group, generation } = signed.body
  context.show(
    { file, verb, group, generation },
    () => `${file} holds the order to ${verb} generation ${generation} of group ${group}; submit it on the web page`,
  )
  return
}

async function signOrder(context: Context, order: OrderRequest): Promise<Statement<Order>> {
  const { client } = context
  const operator = await loadKey(context)
  const [authority, { generation }] = await Promise.all([
    readAuthority(context),
    client.call('GET /v1/rollouts/:group', { params: { group: order.group } }),
  ])
  // The daemon checks that a deployer's order is about its own app.
  if (grantsOf(authority.policy, [operator.publicKey]).length === 0 || order.verb === 'write-off')
    assertOperator(authority, operator.publicKey, context.keyFile)
  // A write-off needs no rollout: restarts and drains also take permits, and those hosts may never come back.
  if (generation === 0 && order.verb !== 'write-off')
    throw new FleetError('conflict', `group ${order.group} has had no rollout yet`)
  const body = checked(orderSchema, { generation, ...order })
  return sign(ORDER, authority.fleet, Date.now() as Millis, body, [operator])
}
