// gossipsub sends subscriptions to all peers, and IHAVE to random ones at its heartbeat. It has no public way to send
// either to one chosen peer, or to list the messages that it has cached.
import type { GossipSub } from '@chainsafe/libp2p-gossipsub'
import type { RPC } from '@chainsafe/libp2p-gossipsub/message'

interface Internals {
  sendRpc(peer: string, frame: RPC): boolean
  readonly mcache: { getGossipIDs(topics: ReadonlySet<string>): Map<string, Uint8Array[]> }
}

/** Sends a frame to one peer. Does nothing if no stream to the peer is open. */
export function sendFrame(pubsub: GossipSub, peer: string, frame: RPC): void {
  ;(pubsub as unknown as Internals).sendRpc(peer, frame)
}

/** The ids of a topic's valid messages from the last three heartbeats. */
export const recentMessageIds = (pubsub: GossipSub, topic: string): Uint8Array[] =>
  (pubsub as unknown as Internals).mcache.getGossipIDs(new Set([topic])).get(topic) ?? []
