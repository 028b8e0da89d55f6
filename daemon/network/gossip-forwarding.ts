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
  /** The neighbours that have sent a copy. */
  readonly senders: Set<string>
}

/** The range of the random forwarding delay. It is far longer than the latency of a link within a site. */
const HOLD_MS = { least: 5, most: 30 }

/**
 * Holds a topic's messages for a random moment, and does not forward them to the neighbours that send a copy meanwhile.
 * Most links of the mesh then carry a message once. Without the wait, both ends send it before the other's copy arrives.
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
    // Use setImmediate, so that duplicates waiting in the sockets are read first. After a stall, timers run before I/O.
    if (held.size === 0) setTimeout(() => setImmediate(forwardHeld), holdMs).unref()
    held.set(id, { message, source, senders: new Set(except) })
  }
  internals.mcache.observeDuplicate = (id, from) => {
    held.get(id)?.senders.add(from)
    observeDuplicate(id, from)
  }
}
