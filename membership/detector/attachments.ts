import type { Millis, NodeId } from '../../protocol/index.ts'
import { METERED_KEEPALIVE_MS } from '../metered.ts'
import type { DetectorInit } from './types.ts'

/** The number of probe intervals between probes of each link. The probes also update this node's coordinate. */
const PROBE_INTERVALS = 60
/**
 * The number of probe intervals to wait for a reply to a probe before declaring the link dead. The wait is shorter
 * after a network change.
 */
const DEAD_INTERVALS = { usually: 15, afterChange: 4 }

/**
 * Probes an intermittent node's own links, since such a node takes no part in normal failure detection. Without these
 * probes, the node could stay on a dead link after an outage instead of dialling another peer, because TCP may wait two
 * minutes before it retransmits.
 */
export interface Attachments {
  beginRound(now: Millis, probe: (peer: NodeId) => void): void
  /** Schedules a check of every link for the next round. Call when this host's network changes or recovers. */
  recheck(): void
}

interface Check {
  readonly at: Millis
  /** The probe's age in rounds rather than time, so that a pause of this process does not count against the link. */
  rounds: number
  readonly deadAfter: number
}

export function createAttachments({ profile, topology, traffic, actions }: DetectorInit): Attachments {
  let checks = new Map<NodeId, Check>()
  let hasChanged = false
  const intervals = (): number =>
    topology.isMetered() ? METERED_KEEPALIVE_MS / profile.probeInterval : PROBE_INTERVALS
  return {
    beginRound(now, probe) {
      const before = checks
      checks = new Map()
      for (const peer of topology.attachments().filter(traffic.linked)) {
        const last = before.get(peer)
        if (last === undefined || hasChanged || ++last.rounds >= intervals()) {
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
