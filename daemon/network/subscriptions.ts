import type { NodeId } from '../../protocol/index.ts'
import { type DeltaKind, dispatchDelta } from './gossip/deltas-topic.ts'
import { dispatchEvents, type EventsKind } from './gossip/events-topic.ts'
import type { GossipVerdict, NetworkEvents, Topic } from './network.ts'

export type LinkListener = Partial<Omit<NetworkEvents, 'gossip'>>

/** Validates and handles one gossiped message. `from` is the neighbour that relayed it, not its author. */
export type GossipHandler = (message: Uint8Array, from: NodeId) => GossipVerdict

/** Routes network events to the parts that subscribed to them. Subscribe before the network starts. */
export interface Subscriptions {
  /** Adds a listener for link events. With `first`, it is called before the listeners that were added earlier. */
  links(listener: LinkListener, options?: { readonly first: boolean }): void
  /** Sets the one handler of a topic. Messages of a topic without a handler are ignored. */
  topic(topic: Exclude<Topic, 'events' | 'deltas'>, handler: GossipHandler): void
  /** Sets the one handler of a kind of message on the shared `events` topic. */
  eventsTopic(kind: EventsKind, handler: GossipHandler): void
  /** Sets the only handler for one kind of message on the shared `deltas` topic. */
  deltasTopic(kind: DeltaKind, handler: GossipHandler): void
  /** The argument for `Network.start`. */
  readonly dispatcher: NetworkEvents
}

export function createSubscriptions(): Subscriptions {
  const listeners: LinkListener[] = []
  const topics = new Map<Topic, GossipHandler>()
  const kinds = new Map<EventsKind, GossipHandler>()
  const deltaKinds = new Map<DeltaKind, GossipHandler>()
  const each = (call: (listener: LinkListener) => void): void => listeners.forEach(call)

  topics.set('events', (message, from) => {
    const handlers = [...kinds].map(([kind, handler]) => [kind, (statement: Uint8Array) => handler(statement, from)])
    return dispatchEvents(message, Object.fromEntries(handlers))
  })

  topics.set('deltas', (message, from) =>
    dispatchDelta(message, (kind, body) => deltaKinds.get(kind)?.(body, from) ?? 'ignore'),
  )

  return {
    links: (listener, options) => void (options?.first ? listeners.unshift(listener) : listeners.push(listener)),
    topic: (topic, handler) => void topics.set(topic, handler),
    eventsTopic: (kind, handler) => void kinds.set(kind, handler),
    deltasTopic: (kind, handler) => void deltaKinds.set(kind, handler),
    dispatcher: {
      linkUp: peer => each(listener => listener.linkUp?.(peer)),
      linkDown: (peer, cause) => each(listener => listener.linkDown?.(peer, cause)),
      frame: (peer, frame) => each(listener => listener.frame?.(peer, frame)),
      heard: peer => each(listener => listener.heard?.(peer)),
      discovered: (peer, addresses) => each(listener => listener.discovered?.(peer, addresses)),
      moved: addresses => each(listener => listener.moved?.(addresses)),
      gossip: (topic, message, from) => topics.get(topic)?.(message, from) ?? 'ignore',
    },
  }
}
