// gossipsub's heartbeat and its decay of scores each wake the process once a second, even with nothing to do. Their
// intervals can be set only once, and neither can be paused.
import type { GossipSub } from '@chainsafe/libp2p-gossipsub'

interface HeartbeatHooks {
  /** A heartbeat is due. gossipsub runs no more of them until `beat` is called. */
  due(): void
  /** gossipsub is about to do something that can create work for the heartbeat. */
  active(): void
}

interface Heartbeat {
  /** Decays the scores and runs one heartbeat. `due` is called when it is time for the next. */
  beat(): void
  /** Whether a peer is waiting to be allowed back into a mesh. */
  hasBackoffs(): boolean
  /** Forgets the seen messages that have expired, as a heartbeat would. */
  pruneSeen(): void
  /** The time until the next heartbeat on gossipsub's own schedule. */
  untilNextMs(): number
}

const ACTIVITY = ['handleReceivedRpc', 'sendRpc', 'publish', 'addPeer', 'removePeer'] as const

interface Internals extends Record<(typeof ACTIVITY)[number], (...args: unknown[]) => unknown> {
  runHeartbeat: () => void
  readonly status: { readonly hearbeatStartMs?: number }
  readonly seenCache: { prune(): void }
  readonly backoff: ReadonlyMap<string, unknown>
}

/** Leaves it to the caller when heartbeats run. Call this before starting gossipsub. */
export function interceptHeartbeat(pubsub: GossipSub, { due, active }: HeartbeatHooks): Heartbeat {
  const internals = pubsub as unknown as Internals
  const { runHeartbeat } = internals
  const { heartbeatInterval } = pubsub.opts
  internals.runHeartbeat = due
  // The score timer has the same interval as the heartbeat, so `beat` does its work.
  pubsub.score.start = () => {}
  for (const name of ACTIVITY) {
    const method = internals[name].bind(pubsub)
    internals[name] = (...args) => {
      active()
      return method(...args)
    }
  }
  return {
    beat() {
      pubsub.score.background()
      runHeartbeat()
    },
    hasBackoffs: () => internals.backoff.size > 0,
    pruneSeen: () => internals.seenCache.prune(),
    untilNextMs: () =>
      heartbeatInterval - (Math.abs(Date.now() - (internals.status.hearbeatStartMs ?? 0)) % heartbeatInterval),
  }
}
