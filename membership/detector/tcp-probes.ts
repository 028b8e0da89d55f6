import type { Millis, NodeId } from '../../protocol/index.ts'
import type { TcpProbeResult } from '../state/suspicion-cause.ts'
import type { DetectorInit } from './types.ts'

/**
 * The number of probe intervals to wait before retrying when a subject is healthy but its host did not answer a TCP
 * probe. The retry matters because a failed TCP probe is evidence of failure only if the host has answered before.
 */
const TCP_RETRY_INTERVALS = 60
/** A link that is silent this long while the host answers TCP probes is half-open, and is replaced. */
const DEAD_LINK_INTERVALS = 30

/** How the host of a monitored member responds to TCP probes. */
interface TcpHistory {
  probedAt: Millis
  inFlight: boolean
  /**
   * The host's baseline TCP probe result: the last one that was `open`, or that arrived while the host's daemon was
   * known to be alive.
   */
  usual: TcpProbeResult | undefined
  /** When the last TCP probe succeeded; undefined if it failed. */
  answeredAt: Millis | undefined
}

/** TCP probes of the hosts that this node monitors. They distinguish a stalled daemon from a dead host. */
export interface TcpProbes {
  /** Starts a probe, unless one is in flight. */
  start(now: Millis, subject: NodeId): void
  /**
   * Sends a TCP probe to a monitored member while it is healthy, to learn whether its host normally answers. Does
   * nothing if the host is already known to answer or was probed recently.
   */
  learnBaseline(now: Millis, subject: NodeId): void
  /**
   * Records a TCP probe result, and returns it if it is evidence that the probed member has failed. That requires
   * `unanswered`: the member's daemon has also missed an ordinary probe.
   */
  finished(
    now: Millis,
    subject: NodeId,
    answer: TcpProbeResult,
    unanswered: boolean,
  ): Exclude<TcpProbeResult, 'open'> | undefined
  forget(subject: NodeId): void
  /**
   * Drops the probe history of members that this node no longer monitors, once there are many. Returns true if it
   * pruned.
   */
  prune(subjects: readonly NodeId[]): boolean
}

/** Creates the TCP prober. `fresh` returns whether a monitored member was heard from recently. */
export function createTcpProbes(
  { profile, traffic, actions }: DetectorInit,
  fresh: (now: Millis, subject: NodeId) => boolean,
): TcpProbes {
  const histories = new Map<NodeId, TcpHistory>()
  const start = (now: Millis, subject: NodeId): void => {
    const tcp = histories.get(subject) ?? { probedAt: now, inFlight: false, usual: undefined, answeredAt: undefined }
    histories.set(subject, tcp)
    if (tcp.inFlight) return
    tcp.probedAt = now
    tcp.inFlight = true
    actions.tcpProbe(subject)
  }

  return {
    start,
    learnBaseline(now, subject) {
      const tcp = histories.get(subject)
      const tried =
        tcp !== undefined && (tcp.usual === 'open' || now - tcp.probedAt < TCP_RETRY_INTERVALS * profile.probeInterval)
      if (!tried) start(now, subject)
    },
    finished(now, subject, answer, unanswered) {
      const tcp = histories.get(subject)
      if (tcp === undefined) return undefined
      tcp.inFlight = false
      const { answeredAt } = tcp
      tcp.answeredAt = answer === 'open' ? now : undefined
      const directAt = traffic.directAt(subject) ?? now
      // If the host accepts TCP connections but nothing arrives on the link to it, the link is dead. Require two
      // successful TCP probes first, because the host's kernel may answer one before an idle daemon has had anything to
      // send.
      const isDead = answer === 'open' && answeredAt !== undefined && answeredAt > directAt && traffic.linked(subject)
      if (isDead && now - directAt > DEAD_LINK_INTERVALS * profile.probeInterval) actions.deadLink(subject)
      if (answer === 'open' || !unanswered) {
        if (fresh(now, subject) || answer === 'open') tcp.usual = answer
        return undefined
      }
      if (tcp.usual !== 'open') return undefined
      // Ignore the first timeout from a host that still answered TCP probes after its daemon went silent. A single
      // timeout may be packet loss.
      if (answer === 'none' && answeredAt !== undefined && answeredAt > (traffic.heardAt(subject) ?? 0))
        return undefined
      return answer
    },
    forget: subject => void histories.delete(subject),
    prune(subjects) {
      if (histories.size <= 4 * (subjects.length + 1)) return false
      for (const node of histories.keys()) if (!subjects.includes(node)) histories.delete(node)
      return true
    },
  }
}
