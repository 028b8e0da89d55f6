import type { Health, LayerStatus, NeedsUpgrade, NodeId } from '../../../protocol/index.ts'

/** The view of the members that rollouts need. */
export interface MemberLookup {
  all(): readonly {
    id: NodeId
    name: string
    status: string
    health: Health
    group: string
    zone: string
    tags: Record<string, string>
    class: string
    features: readonly string[]
    layers: readonly LayerStatus[]
    taint: readonly string[]
    addresses: readonly string[]
    needsUpgrade?: NeedsUpgrade | undefined
    replaces?: { readonly node: NodeId } | null
  }[]
  find(node: NodeId): ReturnType<MemberLookup['all']>[number] | undefined
}
