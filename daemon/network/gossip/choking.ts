import type { GossipSub } from '@chainsafe/libp2p-gossipsub'
import { type PeerId, TopicValidatorResult } from '@libp2p/interface'
import type { ForwardingInternals } from './forwarding.ts'
import { sendIHave } from './latecomers.ts'

/** Private members of gossipsub. */
interface GossipSubInternals extends ForwardingInternals {
  /** Maps each topic to its subscribed peers. */
  readonly topics: ReadonlyMap<string, ReadonlySet<string>>
  sendSubscriptions(peer: string, topics: string[], subscribe: boolean): void
  removePeer(peer: PeerId): void
  handleIHave(peer: string, lists: readonly { readonly messageIDs: readonly Uint8Array[] }[]): unknown
  msgIdToStrFn(id: Uint8Array): string
}

/**
 * How many gossip mesh neighbours keep sending this node full messages instead of only message ids. With two, losing
 * one does not delay messages.
 */
const EAGER_PEERS = 2

/** A topic used only as a signal. A node chokes a neighbour by sending that neighbour a subscription to this topic. */
export const CHOKE_TOPIC = 'choke'

/**
 * Reduces the duplicate messages that this node receives on a topic. A neighbour that sends duplicates is choked, which
 * means that it sends only message ids, delayed by one to two heartbeats. The neighbour is unchoked when it delivers a
 * message before any other does.
 */
export function chokeRedundantPeers(pubsub: GossipSub, topic: string): void {
  pubsub.topicValidators.set(CHOKE_TOPIC, () => TopicValidatorResult.Reject)
  requestChokes(pubsub, topic)
  obeyChokes(pubsub, topic)
}

function requestChokes(pubsub: GossipSub, topic: string): void {
  const internals = pubsub as unknown as GossipSubInternals
  const { mcache } = internals
  const forward = internals.forwardMessage.bind(pubsub)
  const removePeer = internals.removePeer.bind(pubsub)
  const observeDuplicate = mcache.observeDuplicate.bind(mcache)
  const choked = new Set<string>()

  const eagerPeers = (): string[] => pubsub.getMeshPeers(topic).filter(peer => !choked.has(peer))
  const unchoke = (peer: string): void => {
    if (choked.delete(peer)) internals.sendSubscriptions(peer, [CHOKE_TOPIC], false)
  }

  mcache.observeDuplicate = (id, from) => {
    observeDuplicate(id, from)
    if (mcache.msgs.get(id)?.message.topic !== topic) return
    const eager = eagerPeers()
    if (eager.length <= EAGER_PEERS || !eager.includes(from)) return
    choked.add(from)
    internals.sendSubscriptions(from, [CHOKE_TOPIC], true)
  }
  internals.forwardMessage = (id, message, source, except) => {
    if (message.topic === topic && source !== undefined) unchoke(source)
    forward(id, message, source, except)
  }
  internals.removePeer = peer => {
    choked.delete(peer.toString())
    removePeer(peer)
  }
  pubsub.addEventListener('gossipsub:heartbeat', () => {
    for (const peer of choked) if (eagerPeers().length < EAGER_PEERS) unchoke(peer)
  })
}

function obeyChokes(pubsub: GossipSub, topic: string): void {
  const internals = pubsub as unknown as GossipSubInternals
  const { mcache } = internals
  const forward = internals.forwardMessage.bind(pubsub)
  const handleIHave = internals.handleIHave.bind(pubsub)
  const observeDuplicate = mcache.observeDuplicate.bind(mcache)
  /** The ids of messages withheld from each neighbour, in this heartbeat interval (`recent`) and the last (`due`). */
  let recent = new Map<string, Set<string>>()
  let due = new Map<string, Set<string>>()

  const skipAnnouncement = (peer: string, id: string): void => {
    recent.get(peer)?.delete(id)
    due.get(peer)?.delete(id)
  }

  internals.forwardMessage = (id, message, source, except) => {
    if (message.topic !== topic) return forward(id, message, source, except)
    const skipped = new Set(except)
    for (const peer of pubsub.getMeshPeers(topic)) {
      if (peer === source || skipped.has(peer) || !internals.topics.get(CHOKE_TOPIC)?.has(peer)) continue
      skipped.add(peer)
      recent.set(peer, (recent.get(peer) ?? new Set<string>()).add(id))
    }
    forward(id, message, source, skipped)
  }
  mcache.observeDuplicate = (id, from) => {
    skipAnnouncement(from, id)
    observeDuplicate(id, from)
  }
  internals.handleIHave = (peer, lists) => {
    if (recent.has(peer) || due.has(peer))
      for (const id of lists.flatMap(list => list.messageIDs)) skipAnnouncement(peer, internals.msgIdToStrFn(id))
    return handleIHave(peer, lists)
  }
  pubsub.addEventListener('gossipsub:heartbeat', () => {
    for (const [peer, ids] of due) sendIHave(pubsub, peer, topic, [...ids].map(bytesOfId))
    due = recent
    recent = new Map()
  })
}

const bytesOfId = (id: string): Uint8Array => Buffer.from(id, 'base64')
