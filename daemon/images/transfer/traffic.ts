import type { Digest, NodeId } from '../../../protocol/index.ts'

/** What passed between this node and each peer for one image since the daemon started. Bytes of chunks as they travelled, packed or not, without framing. */
export interface PeerTraffic {
  received: number
  sent: number
  /** Why it is not asked any more. */
  banned: string | undefined
}

/** Who gave what to whom, by image. */
export interface Traffic {
  of(image: Digest): ReadonlyMap<NodeId, PeerTraffic>
  at(image: Digest, peer: NodeId): PeerTraffic
  /** Of all images with all peers; only grows. */
  total(): { readonly received: number; readonly sent: number }
}

/** Images of which it is known who gave what: of older ones only the sum is. */
const MOST = 256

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
    if (oldest !== undefined && images.size >= MOST) {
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
