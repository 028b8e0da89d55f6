// Before it hands over a new stream, libp2p takes a lock to record the stream's protocol in its peer store. Nothing
// reads those records, and the store cannot be turned off or replaced.
import type { Libp2p } from 'libp2p'

export function skipPeerStoreUpdates({ peerStore }: Libp2p): void {
  Object.assign(peerStore, { merge: async () => {} })
}
