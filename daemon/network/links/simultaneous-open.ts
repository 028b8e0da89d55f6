import type { NodeId } from '../../../protocol/index.ts'

/** A peer's request to open a link. */
export interface LinkOpenRequest {
  readonly self: NodeId
  readonly peer: NodeId
  /** The peer's boot id, from admission. */
  readonly boot: string
  /** Ids of earlier links that the peer considers dead. */
  readonly after: readonly string[]
}

/**
 * Decides whether to accept a peer's request to open a link. These rules let both sides agree on a single link without
 * a third message:
 *
 * - If both sides are opening a link, the request from the smaller node id wins.
 * - An existing link is replaced only if the peer has restarted or lists that link as dead. Otherwise the request
 *   predates the existing link.
 */
export function answerOpen(
  open: LinkOpenRequest,
  current: { readonly id: string; readonly boot: string } | undefined,
  opening: { readonly boot: string } | undefined,
): 'accept' | 'refuse' {
  if (current !== undefined) return current.boot !== open.boot || open.after.includes(current.id) ? 'accept' : 'refuse'
  if (opening !== undefined && opening.boot === open.boot) return open.self < open.peer ? 'refuse' : 'accept'
  return 'accept'
}
