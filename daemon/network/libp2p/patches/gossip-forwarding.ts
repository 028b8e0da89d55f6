// gossipsub forwards a message to its whole mesh at once, so most links carry it twice. It has no option to leave out a
// peer, and no event for a duplicate, an IHAVE or a lost peer. `asyncValidation` could only add the delay.
import type { GossipSub } from '@chainsafe/libp2p-gossipsub'
import type { RPC } from '@chainsafe/libp2p-gossipsub/message'
import type { PeerId } from '@libp2p/interface'

/** Sends a message to the mesh, apart from its `source` and the peers in `except`. */
type Forward = (id: string, message: RPC.Message, source: string, except?: Set<string>) => void

interface ForwardingHooks {
  /** The first valid copy of a message has arrived. gossipsub does not forward it. */
  received(id: string, message: RPC.Message, source: string): void
  /** Another copy of a cached message has arrived. */
  duplicated(id: string, from: string): void
  /** A peer has announced messages, of any topic. */
  announced(peer: string, lists: readonly RPC.ControlIHave[]): void
  removed(peer: string): void
}

interface Internals {
  forwardMessage: Forward
  handleIHave(peer: string, lists: readonly RPC.ControlIHave[]): unknown
  removePeer(peer: PeerId): void
  readonly mcache: {
    readonly msgs: ReadonlyMap<string, { readonly message: RPC.Message }>
    observeDuplicate(id: string, from: string): void
  }
}

/** Leaves the forwarding of one topic to `hooks`, and returns the function that forwards a message. */
export function interceptForwarding(pubsub: GossipSub, topic: string, hooks: ForwardingHooks): Forward {
  const internals = pubsub as unknown as Internals
  const { mcache } = internals
  const forward = internals.forwardMessage.bind(pubsub)
  const handleIHave = internals.handleIHave.bind(pubsub)
  const removePeer = internals.removePeer.bind(pubsub)
  const observeDuplicate = mcache.observeDuplicate.bind(mcache)

  internals.forwardMessage = (id, message, source, except) =>
    message.topic === topic ? hooks.received(id, message, source) : forward(id, message, source, except)
  mcache.observeDuplicate = (id, from) => {
    observeDuplicate(id, from)
    if (mcache.msgs.get(id)?.message.topic === topic) hooks.duplicated(id, from)
  }
  internals.handleIHave = (peer, lists) => {
    hooks.announced(peer, lists)
    return handleIHave(peer, lists)
  }
  internals.removePeer = peer => {
    hooks.removed(peer.toString())
    removePeer(peer)
  }
  return forward
}
