import type { GossipSub } from '@chainsafe/libp2p-gossipsub'

interface RawMessage {
  readonly topic: string
}

/** Private members of gossipsub. */
export interface ForwardingInternals {
  forwardMessage(id: string, message: RawMessage, source?: string, except?: Set<string>): void
  readonly mcache: {
    readonly msgs: ReadonlyMap<string, { readonly message: RawMessage }>
    observeDuplicate(id: string, from: string): void
  }
}

interface Held {
  readonly message: RawMessage
  readonly source: string | undefined
  /** The neighbours that have already sent this node a copy of the message. */
  readonly senders: Set<string>
}

/** The range of the random forwarding delay. It is far longer than the latency of a link within a site. */
const HOLD_MS = { least: 5, most: 30 }

/**
 * Delays forwarding a topic's messages for a short random time, and then skips the neighbours that sent a copy
 * meanwhile. Most links of the mesh then carry a message only once. Without the delay, both ends of a link would send
 * it before the other's copy arrived.
 */
export function skipCrossingCopies(pubsub: GossipSub, topic: string): void {
  const internals = pubsub as unknown as ForwardingInternals
  const forward = internals.forwardMessage.bind(pubsub)
  const observeDuplicate = internals.mcache.observeDuplicate.bind(internals.mcache)
  const held = new Map<string, Held>()

  function forwardHeld(): void {
    if (pubsub.isStarted()) for (const [id, { message, source, senders }] of held) forward(id, message, source, senders)
    held.clear()
  }

  internals.forwardMessage = (id, message, source, except) => {
    if (message.topic !== topic) return forward(id, message, source, except)
    const holdMs = HOLD_MS.least + Math.random() * (HOLD_MS.most - HOLD_MS.least)
    // After an event loop stall, timers run before I/O. Use setImmediate so that duplicates waiting in the sockets are
    // read before the messages are forwarded.
    if (held.size === 0) setTimeout(() => setImmediate(forwardHeld), holdMs).unref()
    held.set(id, { message, source, senders: new Set(except) })
  }
  internals.mcache.observeDuplicate = (id, from) => {
    held.get(id)?.senders.add(from)
    observeDuplicate(id, from)
  }
}
