import type { GossipSub } from '@chainsafe/libp2p-gossipsub'
import { recentMessageIds, sendFrame } from '../libp2p/patches/index.ts'

/** The maximum number of message ids in one IHAVE announcement. */
const MAX_ANNOUNCED = 512
/** The number of heartbeats for which the IHAVE is repeated to a new subscriber, which may stay outside the mesh. */
const REPEATS = 2

/**
 * Announces a topic's recent messages to each peer that joins the topic's mesh. Without this, a new neighbour would
 * miss the messages that arrive before the next heartbeat adds it to the mesh: gossipsub forwards messages only to mesh
 * peers, and sends IHAVE only to peers outside the mesh.
 */
export function announceToNewMeshPeers(pubsub: GossipSub): void {
  pubsub.addEventListener('gossipsub:graft', ({ detail: { peerId, topic } }) => {
    // Check that the peer really joined the mesh, because gossipsub also emits this event when it refuses a GRAFT.
    if (pubsub.getMeshPeers(topic).includes(peerId)) announce(pubsub, peerId, topic)
  })
}

/**
 * Sends the ids of a topic's recent messages (IHAVE) to each new subscriber, so that it can fetch them. Queries need
 * this, because anti-entropy does not recover a missed query.
 */
export function announceToNewSubscribers(pubsub: GossipSub, topic: string): void {
  /** The number of IHAVE announcements still to be sent to each new subscriber. */
  const late = new Map<string, number>()

  pubsub.addEventListener('subscription-change', ({ detail: { peerId, subscriptions } }) => {
    if (!subscriptions.some(each => each.subscribe && each.topic === topic)) return
    const peer = peerId.toString()
    late.set(peer, REPEATS)
    announce(pubsub, peer, topic)
  })
  pubsub.addEventListener('gossipsub:heartbeat', () => {
    if (late.size === 0) return
    const listening = new Set(pubsub.getSubscribers(topic).map(String))
    for (const [peer, repeats] of late) {
      const left = listening.has(peer) ? repeats - Number(pubsub.streamsOutbound.has(peer)) : 0
      if (listening.has(peer)) announce(pubsub, peer, topic)
      if (left > 0) late.set(peer, left)
      else late.delete(peer)
    }
  })
}

/** Sends `peer` an IHAVE that lists the messages on `topic` from the last three seconds. */
function announce(pubsub: GossipSub, peer: string, topic: string): void {
  sendIHave(pubsub, peer, topic, recentMessageIds(pubsub, topic))
}

export function sendIHave(pubsub: GossipSub, peer: string, topic: string, ids: readonly Uint8Array[]): void {
  if (ids.length === 0 || !pubsub.streamsOutbound.has(peer)) return
  const messageIDs = ids.slice(0, MAX_ANNOUNCED)
  const control = { ihave: [{ topicID: topic, messageIDs }], iwant: [], graft: [], prune: [], idontwant: [] }
  sendFrame(pubsub, peer, { subscriptions: [], messages: [], control })
}
