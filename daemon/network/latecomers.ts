import type { GossipSub } from '@chainsafe/libp2p-gossipsub'

/**
 * Private members of gossipsub. The test "a message that was published before the neighbour listened" in the network
 * conformance suite fails if they change.
 */
interface GossipSubInternals {
  /** Valid messages from the last three one-second heartbeats, newest first. */
  readonly mcache: { getGossipIDs(topics: ReadonlySet<string>): Map<string, Uint8Array[]> }
  /** Peers with an outbound stream. Their inbound stream may open earlier. */
  readonly streamsOutbound: ReadonlyMap<string, unknown>
  sendRpc(peer: string, rpc: object): boolean
}

/** The most message ids announced to one new subscriber. */
const MAX_ANNOUNCED = 512
/** Heartbeats that repeat the announcement. A new subscriber misses messages until a heartbeat adds it to the mesh. */
const REPEATS = 2

/**
 * Announces the last three seconds of `topic` to each new subscriber. gossipsub sends IHAVE only to peers outside the
 * mesh, and a new neighbour joins the mesh at once. It would miss recent messages that have no anti-entropy, such as
 * queries.
 */
export function announceToNewSubscribers(pubsub: GossipSub, topic: string): void {
  const internals = pubsub as unknown as GossipSubInternals
  /** The remaining announcements for each new subscriber. */
  const late = new Map<string, number>()

  const tell = (peer: string): void => {
    if (!internals.streamsOutbound.has(peer)) return
    const messageIDs = (internals.mcache.getGossipIDs(new Set([topic])).get(topic) ?? []).slice(0, MAX_ANNOUNCED)
    if (messageIDs.length === 0) return
    const control = { ihave: [{ topicID: topic, messageIDs }], iwant: [], graft: [], prune: [], idontwant: [] }
    internals.sendRpc(peer, { subscriptions: [], messages: [], control })
  }

  pubsub.addEventListener('subscription-change', ({ detail: { peerId, subscriptions } }) => {
    if (!subscriptions.some(each => each.subscribe && each.topic === topic)) return
    const peer = peerId.toString()
    late.set(peer, REPEATS)
    tell(peer)
  })
  pubsub.addEventListener('gossipsub:heartbeat', () => {
    if (late.size === 0) return
    const listening = new Set(pubsub.getSubscribers(topic).map(String))
    for (const [peer, repeats] of late) {
      const left = listening.has(peer) ? repeats - Number(internals.streamsOutbound.has(peer)) : 0
      if (listening.has(peer)) tell(peer)
      if (left > 0) late.set(peer, left)
      else late.delete(peer)
    }
  })
}
