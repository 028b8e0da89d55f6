import { isDeepStrictEqual } from 'node:util'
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
 * peer whose own daemon is down. It therefore uses the stored peers until the member list has them.
 */
export class Peers {
  private remembered: Map<NodeId, StoredPeers[number]>
  private listed: StoredPeers = []
  private taken: readonly NetworkMember[] = []
  private compared: unknown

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

  /** Returns the current peers, and remembers them for `haveChanged`. */
  snapshot(): NetworkMember[] {
    const peers = this.current()
    this.taken = peers
    return peers
  }

  /** Most changes of the member list, such as a new load figure, do not concern the network. */
  haveChanged(): boolean {
    const members = this.sources.members()
    if (members === this.compared) return false
    this.compared = members
    return !isDeepStrictEqual(this.current(), this.taken)
  }

  toStore(): StoredPeers {
    return [...this.listed, ...this.remembered.values()]
  }
}
