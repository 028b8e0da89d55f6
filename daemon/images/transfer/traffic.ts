import type { Digest, NodeId } from '../../../protocol/index.ts'

/** Chunk bytes exchanged with one peer for one image since startup, after compression and without framing. */
export interface PeerTraffic {
  received: number
  sent: number
  /** The reason for the ban, if the peer is banned. */
  banned: string | undefined
}

/** Traffic counters per image and peer. */
export interface Traffic {
  of(image: Digest): ReadonlyMap<NodeId, PeerTraffic>
  at(image: Digest, peer: NodeId): PeerTraffic
  /** Totals over all images and peers. They never decrease. */
  total(): { readonly received: number; readonly sent: number }
}

/** The maximum number of images with per-peer counters. Older images count only in the totals. */
const MAX_IMAGES = 256

export function createTraffic(): Traffic {
  const images = new Map<Digest, Map<NodeId, PeerTraffic>>()
  const forgotten = { received: 0, sent: 0 }

  const addTo = (sum: { received: number; sent: number }, peers: ReadonlyMap<NodeId, PeerTraffic>): void => {
    for (const { received, sent } of peers.values()) {
      sum.received += received
      sum.sent += sent
    }
  }
  const begin = (image: Digest): Map<NodeId, PeerTraffic> => {
    const [oldest] = images
    if (oldest !== undefined && images.size >= MAX_IMAGES) {
      addTo(forgotten, oldest[1])
      images.delete(oldest[0])
    }
    const peers = new Map<NodeId, PeerTraffic>()
    images.set(image, peers)
    return peers
  }
  return {
    of: image => images.get(image) ?? new Map(),
    at(image, peer) {
      const peers = images.get(image) ?? begin(image)
      let traffic = peers.get(peer)
      if (traffic === undefined) {
        traffic = { received: 0, sent: 0, banned: undefined }
        peers.set(peer, traffic)
      }
      return traffic
    },
    total() {
      const total = { ...forgotten }
      for (const peers of images.values()) addTo(total, peers)
      return total
    },
  }
}
