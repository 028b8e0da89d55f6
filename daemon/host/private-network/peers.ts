import type { MemberSnapshot } from '../../../membership/index.ts'
import { isReachable, type NodeId } from '../../../protocol/index.ts'
import type { StoredPeers } from './state.ts'
import type { NetworkMember } from './topology.ts'

const DAY_MS = 86_400_000
const REMEMBERED_DAYS = 3

export interface PeerSources {
  readonly self: NodeId
  members(): readonly MemberSnapshot[]
  group(): string
  isRevoked(node: NodeId): boolean
}

/**
 * The group's other hosts on the private network. A daemon that has just started lists nobody, and never hears of a
 * peer whose own daemon is down. It therefore goes by what it has stored until it knows better.
 */
export class Peers {
  private remembered: Map<NodeId, StoredPeers[number]>
  private listed: StoredPeers = []

  constructor(
    private readonly sources: PeerSources,
    stored: StoredPeers,
  ) {
    this.remembered = new Map(stored.map(peer => [peer.id, peer]))
  }

  current(): NetworkMember[] {
    const { self, isRevoked } = this.sources
    const [group, day] = [this.sources.group(), Math.floor(Date.now() / DAY_MS)]
    const found: NetworkMember[] = []
    for (const member of this.sources.members()) {
      this.remembered.delete(member.id)
      const { id, name, addresses, status, network } = member
      if (id !== self && network !== undefined && member.group === group && status !== 'left' && !isRevoked(id))
        found.push({ id, name, addresses, network, isReachable: isReachable(member) })
    }
    for (const [id, peer] of this.remembered)
      if (peer.group !== group || isRevoked(id) || day - peer.day > REMEMBERED_DAYS) this.remembered.delete(id)
    this.listed = found.map(({ isReachable: _, ...peer }) => ({ ...peer, group, day }) as StoredPeers[number])
    return [...found, ...[...this.remembered.values()].map(peer => ({ ...peer, isReachable: false }))]
  }

  toStore(): StoredPeers {
    return [...this.listed, ...this.remembered.values()]
  }
}
