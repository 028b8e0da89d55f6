import type { Millis, NodeId } from '../../protocol/index.ts'
import type { DetectorInit } from './types.ts'

/** The number of probe intervals between probes of each link. The probes also update this node's coordinate. */
const PROBE_INTERVALS = 60
/** How many intervals a link may stay silent after a probe before it is declared dead. Fewer after a network change. */
const DEAD_INTERVALS = { usually: 15, afterChange: 4 }

/**
 * Probes an intermittent node's own links, since such a node takes no part in normal failure detection. After an
 * outage, TCP may not retransmit on a dead link for two minutes, and the node would not dial another peer meanwhile.
 */
export interface Attachments {
  beginRound(now: Millis, probe: (peer: NodeId) => void): void
  /** This host's network has changed or come back: checks every link in the next round. */
  recheck(): void
}

interface Check {
  readonly at: Millis
  /** The probe's age in rounds rather than time, so that a pause of this process does not count against the link. */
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
