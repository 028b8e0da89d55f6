import type { Context } from '../context.ts'
import { oneLine } from '../rollouts/follow.ts'
import { giveOrder } from '../rollouts/order.ts'
import { findTargetNode } from './target-node.ts'

export async function run(context: Context, node: string, { reason }: { readonly reason: string }): Promise<undefined> {
  const member = await findTargetNode(context, node)
  const status = await giveOrder(context, { group: member.group, verb: 'write-off', node: member.id, reason })
  context.show(status, () => `${member.name} is written off${status.generation === 0 ? '' : `; ${oneLine(status)}`}`)
  return
}
