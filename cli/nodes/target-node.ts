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
 * Finds the target of a permanent action, so a name prefix is not accepted. A full id also finds a node that is no
 * longer listed, since it may still hold a permit or need revoking; its group is then the one where it holds a permit,
 * or else this daemon's. Throws as `findNode` does.
 */
export async function findTargetNode(context: Context, text: string): Promise<TargetNode> {
  try {
    const member = await findNodeStrictly(context, text)
    if (member.name === text || member.id.startsWith(text)) return member
    // A revoked node is no longer listed, so repeating the command must not hit a node with a longer name.
    throw new FleetError('not-found', `no member is called ${text}; did you mean ${member.name}? Give the full name`)
  } catch (error) {
    const id = error instanceof FleetError && error.code === 'not-found' ? parseFullId(text) : undefined
    if (id === undefined) throw error
    const { rollouts, concurrent = [] } = await context.client.call('GET /v1/rollouts')
    const holding = [...rollouts, ...concurrent].find(({ permits }) => permits.some(({ node }) => node === id))
    return { id, name: id, group: holding?.group ?? (await groupOr(context, undefined)) }
  }
}

function parseFullId(text: string): NodeId | undefined {
  try {
    return parseNodeId(text)
  } catch {
    return undefined
  }
}
