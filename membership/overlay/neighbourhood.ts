import type { Address, NodeId } from '../../protocol/index.ts'
import type { DetectorTopology } from '../detector/types.ts'
import { isMetered, isMeteredLink, type MeteredLinks } from '../metered.ts'
import type { Output } from '../output.ts'
import type { NodeIndex } from '../state/node-index.ts'
import type { MembershipTable } from '../state/table.ts'
import type { MembershipInit } from '../state/types.ts'
import type { LocalNode } from '../sync/local-node.ts'
import { type AddressBook, createAddressBook } from './address-book.ts'
import type { Overlay } from './overlay.ts'
import { createRedial, type Redial } from './redial.ts'

/** The peers that this node wants links to, given its place in the overlay, its class and whether it is leaving. */
export interface Neighbourhood extends MeteredLinks {
  readonly book: AddressBook
  readonly redial: Redial
  readonly topology: DetectorTopology
  /** Changes whenever the wanted peers may have changed. */
  version(): number
  /** Call when the peers to connect to may have changed although the hash rings have not, as when this node leaves. */
  invalidate(): void
  neighbours(): ReadonlySet<NodeId>
  /**
   * Whether this node is intermittent, and so connects to members on the hash rings without being on the rings itself.
   */
  attached(): boolean
  /** Whether this node has no link to the rest of the fleet. */
  cutOff(): boolean
  isIntermittent(node: NodeId): boolean
  addressesOf(node: NodeId): readonly Address[]
}

interface NeighbourhoodParts {
  readonly nodeIndex: NodeIndex
  readonly table: MembershipTable
  readonly overlay: Overlay
  readonly localNode: LocalNode
  readonly output: Output
  /** Peers whose addresses were saved by an earlier run, but for which this node has no member record. */
  readonly strays: MembershipInit['peers']
}

export function createNeighbourhood(init: MembershipInit, parts: NeighbourhoodParts): Neighbourhood {
  const { self, profile, random } = init
  const { nodeIndex, table, overlay, localNode, output, strays } = parts
  const book = createAddressBook(
    strays,
    init.peers.some(([node]) => node !== self),
    {
      count: () => table.entries.size,
      peers: () =>
        [...table.entries.values()]
          .filter(({ node, record }) => node !== self && record.body.presence === 'here')
          .map(({ node, record }) => nodeIndex.derived(record, record, () => [node, record.body.addresses] as const)),
    },
  )
  let localVersion = 0

  const version = (): number => overlay.version + localVersion
  const whenChanged = <T>(compute: () => T): (() => T) => {
    let known: { version: number; value: T } | undefined
    return () => {
      if (known?.version !== version()) known = { version: version(), value: compute() }
      return known.value
    }
  }
  const attached = (): boolean => localNode.record.class === 'intermittent'
  const isIntermittent = (node: NodeId): boolean => table.entries.get(node)?.record.body.class === 'intermittent'
  const metered: MeteredLinks = {
    isSelfMetered: () => isMetered(localNode.record),
    isMeteredLink: peer => isMeteredLink(localNode.record, table.entries.get(peer)?.record.body),
  }
  const linkedOnRings = (): NodeId[] => [...redial.links().keys()].filter(overlay.has)
  const attachments = (): readonly NodeId[] => {
    const linked = metered.isSelfMetered() ? linkedOnRings() : []
    // A metered node keeps one of the links that it has: that to its relay, which it needs anyway, or else the oldest.
    const kept = linked.find(peer => localNode.record.addresses.some(address => address.includes(peer))) ?? linked[0]
    return kept === undefined ? overlay.attachments() : [kept]
  }
  const neighbours = whenChanged(
    (): ReadonlySet<NodeId> => new Set(localNode.leaving ? [] : attached() ? attachments() : overlay.neighbours()),
  )
  const subjects = whenChanged((): readonly NodeId[] => (localNode.leaving || attached() ? [] : overlay.successors()))
  const observers = whenChanged((): readonly NodeId[] =>
    localNode.leaving || attached() ? [] : overlay.predecessors(),
  )
  const lost = (): readonly NodeId[] => {
    if (localNode.leaving) return []
    if (!attached()) return overlay.lostNearby()
    // An intermittent node is not on the hash rings, so no member redials it. When cut off, it dials every known
    // address.
    if (cutOff()) return book.nodes()
    // If half of the fleet seems lost, it may be a metered node's only neighbour that is cut off.
    const missing = metered.isSelfMetered()
      ? [...table.entries.values()].map(({ node }) => node).filter(overlay.isLost)
      : []
    return missing.length >= overlay.size ? missing : []
  }
  const cutOff = (): boolean => {
    if (!attached()) return redial.links().size === 0
    for (const peer of redial.links().keys()) if (overlay.has(peer)) return false
    return true
  }

  const addressesOf = (node: NodeId): readonly Address[] =>
    table.entries.get(node)?.record.body.addresses ?? book.of(node)

  const redial = createRedial(
    {
      self,
      profile,
      random,
      wanted: neighbours,
      lost,
      version,
      addressesOf,
      keep: node => !attached() && isIntermittent(node),
      cutOff,
      isMetered: metered.isSelfMetered,
      connect: (peer, addresses) => output.emit({ type: 'connect', peer, addresses }),
      release: peer => output.emit({ type: 'release', peer }),
    },
    init.now,
  )
  const topology: DetectorTopology = {
    size: () => overlay.size,
    subjects,
    observers,
    attachments() {
      if (!attached() || localNode.leaving) return []
      return metered.isSelfMetered() ? linkedOnRings() : [...neighbours()]
    },
    isMetered: metered.isSelfMetered,
    relays: subject => [...redial.links().keys()].filter(peer => peer !== subject && overlay.has(peer)),
  }

  const invalidate = (): void => {
    localVersion += 1
  }
  return {
    ...metered,
    book,
    redial,
    topology,
    version,
    invalidate,
    neighbours,
    attached,
    cutOff,
    isIntermittent,
    addressesOf,
  }
}
