import { FleetError, type NodeId, parseNodeId } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { printWarnings } from '../output/warnings.ts'
import { findNodeStrictly, groupOr } from './find.ts'

/** The node that a revocation or write-off applies to. */
export interface TargetNode {
  readonly id: NodeId
  readonly name: string
  /** Absent if the node is unlisted and holds no permit. */
  readonly group?: string
}

/**
 * Finds the node to revoke or write off. For safety, name prefixes are not accepted. A node that is no longer in the
 * member list can be given by full id, or by name if it holds a permit. Such a node's group is taken from the permit.
 * Throws the same errors as `findNode`.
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
    return { id, name: id }
  }
}

/** Chooses the group whose ledger records a write-off or readmission. `given` is the value of --group. */
export async function groupOfTarget(context: Context, node: TargetNode, given: string | undefined): Promise<string> {
  const known = node.group ?? given
  if (given !== undefined && given !== known)
    throw new FleetError('conflict', `${node.name} is in group ${known}, not ${given}; omit --group`)
  const group = await groupOr(context, known)
  if (known === undefined)
    printWarnings(context, [
      `${node.name} is not in the member list; assuming group ${group}. If it was in another group, repeat the command with --group.`,
    ])
  return group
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
