// A neighbour that sends duplicates is choked, which means that it sends only message ids, delayed by one to two
// heartbeats. It is unchoked when it delivers a message before any other neighbour does.
import type { GossipSub } from '@chainsafe/libp2p-gossipsub'
import type { RPC } from '@chainsafe/libp2p-gossipsub/message'
import { TopicValidatorResult } from '@libp2p/interface'
import { sendFrame } from '../libp2p/patches/index.ts'
import { sendIHave } from './latecomers.ts'

/**
 * How many gossip mesh neighbours keep sending this node full messages instead of only message ids. With two, losing
 * one does not delay messages.
 */
const EAGER_PEERS = 2

/** A topic used only as a signal. A node chokes a neighbour by sending that neighbour a subscription to this topic. */
export const CHOKE_TOPIC = 'choke'

/** Pass this to gossipsub as `msgIdToStrFn`, so that a withheld message's id can be turned back into bytes. */
export const textOfId = (id: Uint8Array): string => Buffer.from(id).toString('base64')
const bytesOfId = (id: string): Uint8Array => Buffer.from(id, 'base64')

/** The neighbours that this node has choked. */
export class SentChokes {
  readonly #choked = new Set<string>()

  constructor(
    private readonly pubsub: GossipSub,
    private readonly topic: string,
  ) {
    pubsub.addEventListener('gossipsub:heartbeat', () => {
      for (const peer of this.#choked) if (this.#eagerPeers().length < EAGER_PEERS) this.unchoke(peer)
    })
  }

  chokeIfRedundant(peer: string): void {
    const eager = this.#eagerPeers()
    if (eager.length <= EAGER_PEERS || !eager.includes(peer)) return
    this.#choked.add(peer)
    this.#signal(peer, true)
  }

  unchoke(peer: string): void {
    if (this.#choked.delete(peer)) this.#signal(peer, false)
  }

  forget(peer: string): void {
    this.#choked.delete(peer)
  }

  #eagerPeers(): string[] {
    return this.pubsub.getMeshPeers(this.topic).filter(peer => !this.#choked.has(peer))
  }

  #signal(peer: string, subscribe: boolean): void {
    sendFrame(this.pubsub, peer, { subscriptions: [{ topic: CHOKE_TOPIC, subscribe }], messages: [] })
  }
}

/** The neighbours that have choked this node, and the ids that they are owed. */
export class ReceivedChokes {
  readonly #choking = new Set<string>()
  /** The ids of messages withheld from each neighbour, in this heartbeat interval (`recent`) and the last (`due`). */
  #recent = new Map<string, Set<string>>()
  #due = new Map<string, Set<string>>()

  constructor(
    private readonly pubsub: GossipSub,
    private readonly topic: string,
  ) {
    pubsub.topicValidators.set(CHOKE_TOPIC, () => TopicValidatorResult.Reject)
    pubsub.addEventListener('subscription-change', ({ detail: { peerId, subscriptions } }) => {
      const signal = subscriptions.findLast(each => each.topic === CHOKE_TOPIC)
      if (signal?.subscribe) this.#choking.add(peerId.toString())
      else if (signal !== undefined) this.forget(peerId.toString())
    })
    pubsub.addEventListener('gossipsub:heartbeat', () => {
      for (const [peer, ids] of this.#due) sendIHave(pubsub, peer, topic, [...ids].map(bytesOfId))
      this.#due = this.#recent
      this.#recent = new Map()
    })
  }

  /** Adds the choking neighbours to `skipped`. Those that were not in it are sent the id later. */
  withhold(id: string, source: string, skipped: Set<string>): void {
    for (const peer of this.pubsub.getMeshPeers(this.topic)) {
      if (peer === source || skipped.has(peer) || !this.#choking.has(peer)) continue
      skipped.add(peer)
      this.#recent.set(peer, (this.#recent.get(peer) ?? new Set<string>()).add(id))
    }
  }

  skipAnnouncement(peer: string, id: string): void {
    this.#recent.get(peer)?.delete(id)
    this.#due.get(peer)?.delete(id)
  }

  skipAnnounced(peer: string, lists: readonly RPC.ControlIHave[]): void {
    if (!this.#recent.has(peer) && !this.#due.has(peer)) return
    for (const id of lists.flatMap(list => list.messageIDs)) this.skipAnnouncement(peer, textOfId(id))
  }

  forget(peer: string): void {
    this.#choking.delete(peer)
  }
}
