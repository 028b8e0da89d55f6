import type { GossipSub } from '@chainsafe/libp2p-gossipsub'

/** Private members of gossipsub. */
interface GossipSubInternals {
  /** Runs one heartbeat and schedules the next. */
  runHeartbeat: () => void
  readonly status: { readonly hearbeatStartMs?: number }
  readonly seenCache: { prune(): void }
  /** By topic, the peers that may not be grafted yet. */
  readonly backoff: ReadonlyMap<string, unknown>
}

/** The gossipsub methods whose calls can create work for the heartbeat. */
const ACTIVITY = ['handleReceivedRpc', 'sendRpc', 'publish', 'addPeer', 'removePeer'] as const
/** The heartbeat interval while gossip is idle, when a heartbeat only frees expired entries. */
const RESTING_INTERVAL_MS = 60_000

/**
 * Suspends gossipsub's two one-second timers while the message cache is empty, the mesh is settled and no penalty is
 * decaying. Any activity resumes the timers on their old schedule. Call this before starting gossipsub.
 */
export function restWhileQuiet(pubsub: GossipSub): void {
  const internals = pubsub as unknown as GossipSubInternals
  const { runHeartbeat } = internals
  const { heartbeatInterval, mcacheLength } = pubsub.opts
  let quietBeats = 0
  let resting: NodeJS.Timeout | undefined

  const hasWork = (): boolean =>
    quietBeats < mcacheLength ||
    internals.backoff.size > 0 ||
    [...pubsub.peers.keys()].some(peer => pubsub.getScore(peer) < 0)
  const beat = (): void => {
    resting = undefined
    if (!pubsub.isStarted()) return
    quietBeats += 1
    pubsub.score.background()
    runHeartbeat()
  }
  const resume = (): void => {
    quietBeats = 0
    if (resting === undefined) return
    clearTimeout(resting)
    resting = undefined
    // Prune the seen cache now, or an expired entry would make a repeated message count as a duplicate.
    internals.seenCache.prune()
    const sinceStartMs = Math.abs(Date.now() - (internals.status.hearbeatStartMs ?? 0))
    setTimeout(beat, heartbeatInterval - (sinceStartMs % heartbeatInterval)).unref()
  }

  // Disable the score timer. The heartbeat has the same interval, so it decays the scores instead.
  pubsub.score.start = () => {}
  internals.runHeartbeat = () => {
    if (hasWork()) beat()
    else resting = setTimeout(beat, RESTING_INTERVAL_MS).unref()
  }
  const methods = pubsub as unknown as Record<(typeof ACTIVITY)[number], (...args: unknown[]) => unknown>
  for (const name of ACTIVITY) {
    const method = methods[name].bind(pubsub)
    methods[name] = (...args) => {
      resume()
      return method(...args)
    }
  }
}
