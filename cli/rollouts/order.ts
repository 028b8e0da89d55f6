import type { RolloutStatusView } from '../../protocol/api/index.ts'
import {
  grantsOf,
  isNodeVerb,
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
import { assertOperator } from '../trust/authority.ts'
import { type Signer, signerOf } from '../trust/signer.ts'
import { saveStatement } from '../trust/statement-file.ts'
import { flagsFor, readRollout, rolloutToOrder } from './find.ts'
import { oneLine } from './follow.ts'

interface Options {
  readonly group?: string
  readonly app?: string
  readonly reason?: string
  /** Save the signed order to this file instead of submitting it. */
  readonly sign?: string
}

/** Creates the command action that pauses, resumes, promotes or aborts a rollout, according to `verb`. */
export const orders =
  (verb: Exclude<Order['verb'], 'write-off' | 'readmit' | 'undo'>) =>
  async (context: Context, options: Options): Promise<void> => {
    const group = await groupOr(context, options.group)
    const { generation } = await rolloutToOrder(context, { group, app: options.app })
    const order = { group, generation, verb, reason: options.reason ?? '' }
    if (options.sign !== undefined) return saveOrder(context, order, options.sign)
    const status = await giveOrder(context, order)
    context.show(status, () => oneLine(status))
    if (verb === 'resume' || verb === 'promote')
      context.hint(`Follow it with: fleetctl rollout status ${flagsFor(status)} --watch`)
  }

/** An operator's rollout command, such as pause. `generation` is the rollout's number, and defaults to the newest. */
type OrderRequest = Omit<Order, 'generation'> & { readonly generation?: number }

/** Signs an order and submits it. */
export async function giveOrder(context: Context, order: OrderRequest, signer?: Signer): Promise<RolloutStatusView> {
  const signed = await signOrder(context, order, signer)
  return context.client.call('POST /v1/orders', { body: { statement: toDocument(signed.bytes) } })
}

/** Signs an order and saves it to a file, to be submitted later. */
export async function saveOrder(context: Context, order: OrderRequest, file: string, signer?: Signer): Promise<void> {
  const signed = await signOrder(context, order, signer)
  await saveStatement(file, signed, { fresh: true })
  const { verb, group, generation } = signed.body
  context.show(
    { file, verb, group, generation },
    () =>
      `${file} contains the signed request to ${verb} generation ${generation} of group ${group}; submit it on the web page`,
  )
}

export async function signOrder(
  context: Context,
  order: OrderRequest,
  signer: Signer | undefined,
): Promise<Statement<Order>> {
  const { key: operator, authority } = signer ?? (await signerOf(context))
  // A deployer may sign rollout orders without being an operator. The daemon checks that the deployer's grant covers
  // the app.
  if (grantsOf(authority.policy, [operator.publicKey]).length === 0 || isNodeVerb(order.verb))
    assertOperator(authority, operator.publicKey, context.keyFile)
  const generation = order.generation ?? (await readRollout(context, order)).generation
  const body = checked(orderSchema, { ...order, generation })
  return sign(ORDER, authority.fleet, Date.now() as Millis, body, [operator])
}
