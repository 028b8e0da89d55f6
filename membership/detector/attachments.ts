import type { Millis, NodeId } from '../../protocol/index.ts'
import type { DetectorInit } from './types.ts'

/** How often each link is probed, which also updates this node's coordinate. */
const PROBE_INTERVALS = 60
/** A link that carries no byte for this long after a probe is dead. A change of network makes that likelier. */
const DEAD_INTERVALS = { usually: 15, afterChange: 4 }

/**
 * An intermittent node observes no members, and none observes it. So it checks its own links: after an outage, TCP may
 * not retransmit on one for two minutes, and the node would not dial another meanwhile.
 */
export interface Attachments {
  beginRound(now: Millis, probe: (peer: NodeId) => void): void
  /** This host's network has changed or come back: checks every link in the next round. */
  recheck(): void
}

interface Check {
  readonly at: Millis
  /** Counted in rounds, so that a pause of this process does not count against the link. */
  rounds: number
  readonly deadAfter: number
}

export function createAttachments({ topology, traffic, actions }: DetectorInit): Attachments {
  let checks = new Map<NodeId, Check>()
  let hasChanged = false
  return {
    beginRound(now, probe) {
      const before = checks
      checks = new Map()
      for (const peer of topology.attachments().filter(traffic.linked)) {
        const last = before.get(peer)
        if (last === undefined || hasChanged || ++last.rounds >= PROBE_INTERVALS) {
          checks.set(peer, { at: now, rounds: 0, deadAfter: DEAD_INTERVALS[hasChanged ? 'afterChange' : 'usually'] })
          probe(peer)
          continue
        }
        checks.set(peer, last)
        if (last.rounds === last.deadAfter && (traffic.directAt(peer) ?? 0) < last.at) actions.deadLink(peer)
      }
      hasChanged = false
    },
    recheck() {
      hasChanged = true
    },
  }
}
