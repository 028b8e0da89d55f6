import { FleetError, type NodeId, parseNodeId } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { findNodeStrictly, groupOr } from './find.ts'

/** The node that a revocation or write-off applies to. */
export interface TargetNode {
  readonly id: NodeId
  readonly name: string
  readonly group: string
}

/**
 * Finds the node to revoke or write off. For safety, name prefixes are not accepted. A node that is no longer in the
 * member list can be given by full id, or by name if it holds a permit. Such a node's group is taken from the permit;
 * without a permit, the connected daemon's group is assumed. Throws the same errors as `findNode`.
 */
export async function findTargetNode(context: Context, text: string): Promise<TargetNode> {
  try {
    const member = await findNodeStrictly(context, text)
    if (member.name === text || member.id.startsWith(text)) return member
    // Reject name prefixes. Once `web1` is revoked and unlisted, repeating the command must not match `web10`.
    throw new FleetError('not-found', `no member is called ${text}; did you mean ${member.name}? Give the full name`)
  } catch (error) {
    if (!(error instanceof FleetError) || error.code !== 'not-found') throw error
    const id = parseFullId(text)
    const [holder, ...others] = (await holders(context)).filter(
      each => (id === undefined ? each.name : each.id) === text,
    )
    if (holder !== undefined && others.every(other => other.id === holder.id)) return holder
    if (id === undefined) throw error
    return { id, name: id, group: await groupOr(context, undefined) }
  }
}

async function holders({ client }: Context): Promise<TargetNode[]> {
  const { rollouts, concurrent = [] } = await client.call('GET /v1/rollouts')
  return [...rollouts, ...concurrent].flatMap(({ group, permits }) =>
    permits.map(({ node, name }) => ({ id: node, name, group })),
  )
}

function parseFullId(text: string): NodeId | undefined {
  try {
    return parseNodeId(text)
  } catch {
    return undefined
  }
}
