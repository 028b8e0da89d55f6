import type { Health, LayerStatus, Millis, NodeClass, NodeId } from '../protocol/index.ts'
import type { UnavailableMember } from './ledger/state/value.ts'

/** What the decisions in this folder read of a member. The daemon's member list supplies it. */
export interface ListedMember {
  readonly id: NodeId
  readonly name: string
  readonly status: 'alive' | 'suspect' | 'failed' | 'left' | 'away' | 'overdue'
  /** When `status` last changed, on this node's steady clock. */
  readonly since: Millis
  readonly class: NodeClass
  readonly group: string
  readonly zone: string
  readonly tags: Readonly<Record<string, string>>
  readonly features: readonly string[]
  readonly memory?: number | undefined
  readonly health: Health
  readonly layers: readonly LayerStatus[]
  /** The kinds of taint on the member's slots. */
  readonly taint?: readonly string[] | undefined
  readonly drained: string | null
  readonly replaces: { readonly node: NodeId } | null
}

export interface MemberList {
  all(): readonly ListedMember[]
  find(node: NodeId): ListedMember | undefined
  /** The members that were launched to replace another host. */
  successors(): readonly ListedMember[]
  /** The group's failed members. */
  down(group: string): readonly UnavailableMember[]
  /** Whether replacing the layer takes a whole host of the group down. */
  isSystem(group: string, layer: string): boolean
}

/** A layer's states from taking a permit until the new program runs. Its services have weight 0 during this time. */
export const GOING_DOWN: readonly LayerStatus['state'][] = ['draining', 'starting', 'reverting']

/** Lists a member's failing layers. fleetd 0.1 reports no health per layer, so the host's health is used instead. */
export const failingLayers = ({ layers, health }: Pick<ListedMember, 'layers' | 'health'>): string[] =>
  layers.filter(layer => (layer.health ?? health) === 'failing').map(({ layer }) => layer)

export const stoppedLayers = ({ layers }: Pick<ListedMember, 'layers'>): string[] =>
  layers.filter(({ completed }) => completed === 'stopped').map(({ layer }) => layer)

/** Yields the chain of hosts that `node` replaced, newest first, as far back as the member list records it. */
export function* predecessors(
  node: NodeId,
  members: { find(node: NodeId): Partial<Pick<ListedMember, 'replaces'>> | undefined },
): Iterable<NodeId> {
  const line = [node]
  for (let at = members.find(node)?.replaces?.node; at !== undefined && !line.includes(at);) {
    yield at
    line.push(at)
    at = members.find(at)?.replaces?.node
  }
}
