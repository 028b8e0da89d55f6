import { createHash } from 'node:crypto'
import { type GossipSub, gossipsub } from '@chainsafe/libp2p-gossipsub'
import { createTopicScoreParams } from '@chainsafe/libp2p-gossipsub/score'
import { type StreamHandler, StrictNoSign, TopicValidatorResult, type Topology } from '@libp2p/interface'
import type { Logger } from 'pino'
import { FleetError, LIMITS, type NodeId } from '../../../protocol/index.ts'
import { untilAborted } from '../../base/time-limit.ts'
import type { Session, SessionHandler, Sessions } from '../admission/sessions.ts'
import type { Libp2pNode, NodeComponents } from '../libp2p/node.ts'
import { sendFrame } from '../libp2p/patches/index.ts'
import { silentLogger } from '../libp2p/silent-logger.ts'
import { type GossipVerdict, type MeteredNetwork, type Topic, UNMETERED } from '../network.ts'
import { createGossipBacklog } from './backlog.ts'
import { CHOKE_TOPIC, textOfId } from './choking.ts'
import { forwardWithoutDuplicates } from './forwarding.ts'
import { restWhileQuiet } from './heartbeat.ts'
import { announceToNewMeshPeers, announceToNewSubscribers } from './latecomers.ts'
import { DECODE_LIMITS } from './limits.ts'

export const TOPICS: readonly Topic[] = ['members', 'events', 'rollouts', 'deltas']

/**
 * Gossips with the peers passed to `join`, within one fleet. Each peer's gossip uses the same connection as its link.
 */
export interface Gossip {
  join(session: Session): void
  leave(session: Session): void
  publish(topic: Topic, message: Uint8Array): void
  /** Subscribes to every topic, or to none if this host is metered. */
  resubscribe(): void
  stop(): Promise<void>
}

type Registrar = NodeComponents['registrar']

/** A topic's name on the wire, hashed so that it does not reveal the fleet id. */
export function topicName(fleet: string, topic: Topic): string {
  return createHash('sha256').update(`fleetd/topic/1\0${fleet}\0${topic}`).digest('base64url')
}

/** The maximum size of a gossipsub frame, which holds several messages when a peer requests missed ones. */
const MAX_RPC_BYTES = 4 * 1024 * 1024
/** After a peer's gossip stream ends, how long to wait for the connection to close by itself before aborting it. */
const CLOSE_GRACE_MS = 1_000
/**
 * The maximum number of bytes queued for a slow neighbour. Further messages to it are dropped, and anti-entropy
 * recovers them.
 */
const MAX_OUTBOUND_BYTES = 8 * 1024 * 1024

/**
 * The number of neighbours in the gossip mesh. It is below gossipsub's default (6, and at most 12), but enough to keep
 * a random graph connected. Every neighbour sends its own copy of each message, so a smaller mesh saves CPU and
 * bandwidth. Lazy gossip and anti-entropy repair any loss.
 */
const MESH = { D: 4, Dlo: 3, Dhi: 5, Dout: 1 }
/**
 * The number of peers outside the mesh that are sent an IHAVE each second. With the default of six, control frames
 * would outnumber the messages themselves.
 */
const LAZY_GOSSIP = { Dlazy: 1, gossipFactor: 0.1 }

/**
 * Smallest message that triggers IDONTWANT (gossipsub v1.2, default 512). For smaller messages, the control frame costs
 * as much as the duplicate that it prevents.
 */
const IDONTWANT_MIN_BYTES = 16 * 1024

// Only invalid messages affect a peer's score (P4 in gossipsub v1.1). The penalty is their count squared, and decays
// every second. One invalid message removes the sender from the mesh, and a second gets it ignored (graylisted) for
// about twenty seconds. The score clears after ten minutes. The penalty for too few deliveries (P3) is off because our
// traffic is bursty. The rewards (P1 and P2) are off so that they cannot offset P4.
const TOPIC_SCORE = createTopicScoreParams({
  topicWeight: 1,
  invalidMessageDeliveriesWeight: -25,
  invalidMessageDeliveriesDecay: 0.995,
  timeInMeshWeight: 0,
  firstMessageDeliveriesWeight: 0,
  meshMessageDeliveriesWeight: 0,
  meshFailurePenaltyWeight: 0,
})

export async function createGossip(
  { components }: Libp2pNode,
  sessions: Sessions,
  fleet: string,
  deliver: (topic: Topic, message: Uint8Array, from: NodeId) => GossipVerdict,
  log: Logger,
  metered: MeteredNetwork = UNMETERED,
): Promise<Gossip> {
  const names = new Map(TOPICS.map(topic => [topicName(fleet, topic), topic]))
  const allowedTopics = [...names.keys(), CHOKE_TOPIC]
  const gate = gatedRegistrar(components.registrar, sessions)
  const pubsub = gossipsub({
    globalSignaturePolicy: StrictNoSign,
    msgIdFn: ({ data }) => createHash('sha256').update(data).digest(),
    msgIdToStrFn: textOfId,
    emitSelf: false,
    ...MESH,
    ...LAZY_GOSSIP,
    idontwantMinDataSize: IDONTWANT_MIN_BYTES,
    floodPublish: true,
    fallbackToFloodsub: false,
    tagMeshPeers: false,
    doPX: false,
    ignoreDuplicatePublishError: true,
    allowPublishToZeroTopicPeers: true,
    allowedTopics,
    maxInboundStreams: 4,
    maxOutboundStreams: 4,
    runOnLimitedConnection: true,
    maxInboundDataLength: MAX_RPC_BYTES,
    maxOutboundBufferSize: MAX_OUTBOUND_BYTES,
    decodeRpcLimits: DECODE_LIMITS,
    scoreParams: {
      topics: Object.fromEntries(allowedTopics.map(name => [name, TOPIC_SCORE])),
      // Do not penalize peers for sharing an IP address: a whole fleet may be behind one NAT.
      IPColocationFactorWeight: 0,
      retainScore: 10 * 60_000,
    },
  })({
    peerId: components.peerId,
    privateKey: components.privateKey,
    peerStore: components.peerStore,
    connectionManager: components.connectionManager,
    registrar: gate.registrar,
    logger: silentLogger,
  }) as GossipSub

  announceToNewMeshPeers(pubsub)
  announceToNewSubscribers(pubsub, topicName(fleet, 'events'))
  forwardWithoutDuplicates(pubsub, topicName(fleet, 'deltas'))
  restWhileQuiet(pubsub)
  await pubsub.start()
  const admit = createGossipBacklog()
  // gossipsub validates a message of a topic that it has not subscribed to, and that is where messages are delivered.
  const passToMetered = (topic: Topic, data: Uint8Array, verdict: GossipVerdict, from?: NodeId): GossipVerdict => {
    for (const peer of verdict === 'reject' ? [] : metered.recipients(topic, data, verdict === 'accept'))
      if (peer !== from)
        sendFrame(pubsub, peer, { subscriptions: [], messages: [{ topic: topicName(fleet, topic), data }] })
    return verdict
  }
  const resubscribe = (): void => {
    for (const name of names.keys()) pubsub[metered.isSelfMetered() ? 'unsubscribe' : 'subscribe'](name)
  }
  for (const [name, topic] of names) {
    pubsub.topicValidators.set(name, (from, { data }) => {
      if (data.byteLength === 0 || data.byteLength > LIMITS.gossip) return TopicValidatorResult.Reject
      const peer = from.toString() as NodeId
      const validate = () => resultOf(passToMetered(topic, data, deliver(topic, data, peer), peer))
      return admit(peer, data.byteLength, validate) ?? TopicValidatorResult.Ignore
    })
  }
  resubscribe()

  return {
    join: gate.join,
    leave: gate.leave,
    resubscribe,
    publish(topic, message) {
      if (message.byteLength === 0 || message.byteLength > LIMITS.gossip)
        throw new FleetError(
          'too-large',
          `a gossiped message must have 1 to ${LIMITS.gossip} bytes, but this one has ${message.byteLength}`,
        )
      pubsub
        .publish(topicName(fleet, topic), message)
        .catch(error => log.debug({ topic, reason: String(error) }, 'failed to publish a gossip message'))
      passToMetered(topic, message, 'accept')
    },
    stop: () => pubsub.stop(),
  }
}

function resultOf(verdict: GossipVerdict): TopicValidatorResult {
  switch (verdict) {
    case 'accept':
      return TopicValidatorResult.Accept
    case 'ignore':
      return TopicValidatorResult.Ignore
    case 'reject':
      return TopicValidatorResult.Reject
  }
}

/**
 * Wraps the registrar so that gossipsub sees only admitted peers that have a link. libp2p's own registrar relies on the
 * identify protocol, which is disabled because it reveals this node's addresses to unauthenticated peers.
 */
function gatedRegistrar(real: Registrar, sessions: Sessions) {
  const topologies = new Map<string, { protocol: string; topology: Topology }>()
  const over = new Map<NodeId, Session>()
  const waiting = new WeakMap<Session, PromiseWithResolvers<void>>()
  let ids = 0

  const registrar: Registrar = {
    getProtocols: () => real.getProtocols(),
    getHandler: protocol => real.getHandler(protocol),
    getTopologies: protocol => real.getTopologies(protocol),
    unhandle: (protocol, options) => real.unhandle(protocol, options),
    handle: (protocol, handler, options) => sessions.handle(protocol, guardedHandler(handler), limitsOf(options)),
    async register(protocol, topology) {
      const id = String(ids++)
      topologies.set(id, { protocol, topology })
      return id
    },
    unregister: id => void topologies.delete(id),
  }

  const guardedHandler =
    (handler: StreamHandler): SessionHandler =>
    async (session, stream) => {
      await untilJoined(session)
      const { source } = stream
      stream.source = (async function* () {
        try {
          yield* source
        } finally {
          // gossipsub permanently forgets a peer whose stream ends, so the connection must be closed too. Wait briefly,
          // in case the connection is already closing.
          setTimeout(() => {
            if (over.get(session.peer) === session) session.abort(new Error("the peer's gossip stream ended"))
          }, CLOSE_GRACE_MS).unref()
        }
      })()
      await handler({ connection: session.connection, stream })
    }

  /**
   * Waits for the session's link to come up, since the peer's end may come up first. There is no time limit, because
   * gossipsub would not open its stream again.
   */
  async function untilJoined(session: Session): Promise<void> {
    if (over.get(session.peer) === session) return
    const joined = waiting.getOrInsertComputed(session, () => Promise.withResolvers<void>())
    await untilAborted(joined.promise, session.closed)
  }

  /**
   * Returns the topologies without duplicates. gossipsub registers the same topology for each of its protocols, but
   * must be notified of each peer only once.
   */
  const distinct = () => new Set([...topologies.values()].map(({ topology }) => topology))

  return {
    registrar,
    join(session: Session): void {
      over.set(session.peer, session)
      waiting.get(session)?.resolve()
      waiting.delete(session)
      for (const topology of distinct()) topology.onConnect?.(session.connection.remotePeer, session.connection)
    },
    leave(session: Session): void {
      if (over.get(session.peer) !== session) return
      over.delete(session.peer)
      for (const topology of distinct()) topology.onDisconnect?.(session.connection.remotePeer)
    },
  }
}

function limitsOf(options: { maxInboundStreams?: number; maxOutboundStreams?: number } | undefined) {
  return { maxInboundStreams: options?.maxInboundStreams ?? 4, maxOutboundStreams: options?.maxOutboundStreams ?? 4 }
}
