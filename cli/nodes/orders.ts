import {
  type DriftReportView,
  type MemberView,
  type Millis,
  markCritical,
  NODE_ORDER,
  type NodeOrder,
  nodeOrderSchema,
  sign,
  toDocument,
} from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { checked } from '../input/checked.ts'
import { stamp } from '../output/text.ts'
import { assertOperator, readAuthority } from '../trust/authority.ts'
import { loadKey } from '../trust/keys/store.ts'
import { findNode } from './find.ts'

type Request = Pick<NodeOrder, 'act' | 'layer' | 'reason' | 'withData'> & { readonly ttl?: number }

/** Signs an order for one node, and asks the connected daemon to deliver the order to that node. */
export async function sendNodeOrder(
  context: Context,
  member: Pick<MemberView, 'id'>,
  { act, layer, reason, withData, ttl = 0 }: Request,
): Promise<DriftReportView> {
  const operator = await loadKey(context)
  const authority = await readAuthority(context)
  assertOperator(authority, operator.publicKey, context.keyFile)
  const now = Date.now() as Millis
  const until = ttl === 0 ? 0 : now + ttl
  const body = checked(nodeOrderSchema, { node: member.id, layer, act, until, reason })
  const order = sign(
    NODE_ORDER,
    authority.fleet,
    now,
    withData ? markCritical({ ...body, withData }, 'withData') : body,
    [operator],
  )
  return context.client.call('POST /v1/marks', { body: { statement: toDocument(order.bytes) } })
}

interface TaintOptions {
  readonly reason: string
  readonly layer?: string
}

export async function taint(context: Context, node: string, { reason, layer }: TaintOptions): Promise<void> {
  const kept = await sendNodeOrder(context, await findNode(context, node), {
    act: 'taint',
    layer: layer ?? null,
    reason,
  })
  context.show(
    kept,
    () =>
      `${kept.name} is tainted; its image will be reinstalled when the disruption budget allows, and it will be updated first in the next rollout`,
  )
}

interface HotfixOptions {
  readonly layer: string
  readonly ttl: number
  readonly reason?: string
}

/** Returns the action of `hotfix start`, `hotfix extend` or `hotfix clear`. */
export const hotfix = (act: 'hotfix' | 'extend' | 'clear') =>
  async function run(context: Context, node: string, options: HotfixOptions): Promise<void> {
    const { layer, ttl, reason = '' } = options
    const member = await findNode(context, node)
    const kept = await sendNodeOrder(context, member, { act, layer, reason, ...(ttl === undefined ? {} : { ttl }) })
    const hotfix = kept.layers.find(each => each.layer === layer)?.marks.find(({ why }) => why === 'hotfix')
    context.show(kept, () =>
      act === 'clear'
        ? `the hotfix on ${kept.name} has ended; the clean image will be reinstalled when the disruption budget allows`
        : `layer ${layer} of ${kept.name} may be changed manually until ${stamp(hotfix?.due ?? 0)}; then the clean image is reinstalled`,
    )
  }
