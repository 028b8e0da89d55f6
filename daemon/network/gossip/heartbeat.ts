import type { GossipSub } from '@chainsafe/libp2p-gossipsub'
import { interceptHeartbeat } from '../libp2p/patches/index.ts'

/** The heartbeat interval while gossip is idle, when a heartbeat only frees expired entries. */
const RESTING_INTERVAL_MS = 60_000

/**
 * Suspends gossipsub's two one-second timers while the message cache is empty, the mesh is settled and no penalty is
 * decaying. Any activity resumes the timers on their old schedule. Call this before starting gossipsub.
 */
export function restWhileQuiet(pubsub: GossipSub): void {
  let quietBeats = 0
  let resting: NodeJS.Timeout | undefined

  const heartbeat = interceptHeartbeat(pubsub, {
    due() {
      if (hasWork()) beat()
      else resting = setTimeout(beat, RESTING_INTERVAL_MS).unref()
    },
    active() {
      quietBeats = 0
      if (resting === undefined) return
      clearTimeout(resting)
      resting = undefined
      // Prune the seen cache now, or an expired entry would make a repeated message count as a duplicate.
      heartbeat.pruneSeen()
      setTimeout(beat, heartbeat.untilNextMs()).unref()
    },
  })
  const hasWork = (): boolean =>
    quietBeats < pubsub.opts.mcacheLength ||
    heartbeat.hasBackoffs() ||
    [...pubsub.peers.keys()].some(peer => pubsub.getScore(peer) < 0)
  const beat = (): void => {
    resting = undefined
    if (!pubsub.isStarted()) return
    quietBeats += 1
    heartbeat.beat()
  }
}
