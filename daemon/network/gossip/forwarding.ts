import type { GossipSub } from '@chainsafe/libp2p-gossipsub'
import type { RPC } from '@chainsafe/libp2p-gossipsub/message'
import { interceptForwarding } from '../libp2p/patches/index.ts'
import { ReceivedChokes, SentChokes } from './choking.ts'

interface Held {
  readonly message: RPC.Message
  readonly source: string
  /** The neighbours that are not to be sent the message. */
  readonly skipped: Set<string>
}

/** The range of the random forwarding delay. It is far longer than the latency of a link within a site. */
const HOLD_MS = { least: 5, most: 30 }

/**
 * Forwards a topic's messages so that most links of the mesh carry each only once. Without a delay, both ends of a link
 * would send a message before the other's copy arrived.
 */
export function forwardWithoutDuplicates(pubsub: GossipSub, topic: string): void {
  const held = new Map<string, Held>()
  const sentChokes = new SentChokes(pubsub, topic)
  const receivedChokes = new ReceivedChokes(pubsub, topic)

  const forward = interceptForwarding(pubsub, topic, {
    // First hold the message. A neighbour that sends its own copy meanwhile is then not even sent the id.
    received(id, message, source) {
      const holdMs = HOLD_MS.least + Math.random() * (HOLD_MS.most - HOLD_MS.least)
      // After an event loop stall, timers run before I/O. Use setImmediate so that duplicates waiting in the sockets
      // are read before the messages are forwarded.
      if (held.size === 0) setTimeout(() => setImmediate(forwardHeld), holdMs).unref()
      held.set(id, { message, source, skipped: new Set() })
    },
    duplicated(id, from) {
      held.get(id)?.skipped.add(from)
      receivedChokes.skipAnnouncement(from, id)
      sentChokes.chokeIfRedundant(from)
    },
    announced: (peer, lists) => receivedChokes.skipAnnounced(peer, lists),
    removed(peer) {
      sentChokes.forget(peer)
      receivedChokes.forget(peer)
    },
  })

  // Then withhold it from the neighbours that choke this node, unchoke the one that delivered it first, and send it.
  function forwardHeld(): void {
    if (pubsub.isStarted())
      for (const [id, { message, source, skipped }] of held) {
        receivedChokes.withhold(id, source, skipped)
        sentChokes.unchoke(source)
        forward(id, message, source, skipped)
      }
    held.clear()
  }
}
