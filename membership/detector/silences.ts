import { backoffMs, type Millis, type NodeId } from '../../protocol/index.ts'
import type { SuspicionCause, TcpProbeResult } from '../state/suspicion-cause.ts'
import { createAccrual } from './accrual.ts'
import type { DetectorInit } from './types.ts'

/**
 * A subject is not probed if it was heard from within this many probe intervals. The value is above 1 because a
 * heartbeat may be slightly late.
 */
export const FRESH_INTERVALS = 1.25
/**
 * After this many suspicions in a row, the wait before probing a subject again doubles each time, up to
 * MAX_BACKOFF_INTERVALS. Backing off is safe: if a subject keeps refuting but never answers directly, only
 * this node cannot reach it, and its other observers still monitor it.
 */
const BACKOFF_AFTER_SUSPICIONS = 3
const MAX_BACKOFF_INTERVALS = 64

interface FailedProbe {
  readonly subject: NodeId
  readonly sentAt: Millis
  readonly tcp: TcpProbeResult | undefined
}

/** Decides which failed probes raise a suspicion, and how long a suspect is then left unprobed. */
export interface Silences {
  /** Counts a failed probe. Returns true if the probed member should now be suspected. */
  probeFailed(now: Millis, probe: FailedProbe, cause: SuspicionCause): boolean
  /**
   * Records that a monitored member answered although its heartbeat was overdue. The count is used to estimate packet
   * loss.
   */
  falseAlarm(): void
  beginRound(subjects: readonly NodeId[]): void
  /** Returns the earliest time at which a suspected member may be probed again. */
  backoffUntil(subject: NodeId): number
  endBackoffIfHeard(now: Millis, subject: NodeId): void
  pruneBackoffs(subjects: readonly NodeId[]): void
  /** Discards the failed probes counted so far. */
  clear(): void
}

export function createSilences({ profile, topology, traffic }: DetectorInit): Silences {
  /**
   * Backoff state for each monitored member that has not been heard from directly since it was suspected: the number of
   * consecutive suspicions, and when to probe it again.
   */
  const backoffs = new Map<NodeId, { readonly times: number; readonly until: number }>()
  /** The monitored members that have been silent since this node probed them. */
  const silences = new Map<NodeId, { readonly since: Millis; probes: number; tcpProbes: number }>()
  const accrual = createAccrual()

  /**
   * Counts a failed probe. True once the silence is too long to be explained by packet loss in a fleet of this size.
   */
  const isSignificant = (now: Millis, { subject, sentAt, tcp }: FailedProbe): boolean => {
    let silence = silences.get(subject)
    if (silence === undefined || (traffic.heardAt(subject) ?? 0) > silence.since)
      silence = { since: sentAt, probes: 0, tcpProbes: 0 }
    silences.set(subject, silence)
    silence.probes += 1
    silence.tcpProbes = tcp === 'none' ? silence.tcpProbes + 1 : 0
    const intervals = 1 + (now - silence.since) / profile.probeInterval
    return accrual.isSignificant({ intervals, probes: silence.probes, tcpProbes: silence.tcpProbes }, topology.size())
  }

  return {
    probeFailed(now, probe, cause) {
      const { subject } = probe
      // A refused connection raises a suspicion immediately, because packet loss cannot cause it.
      if (cause !== 'refused' && !isSignificant(now, probe)) return false
      const times = (backoffs.get(subject)?.times ?? 0) + 1
      const backoff = { first: profile.probeInterval, last: MAX_BACKOFF_INTERVALS * profile.probeInterval }
      const wait = times < BACKOFF_AFTER_SUSPICIONS ? 0 : backoffMs(backoff, times - BACKOFF_AFTER_SUSPICIONS)
      backoffs.set(subject, { times, until: now + wait })
      return true
    },
    falseAlarm: accrual.falseAlarm,
    beginRound(subjects) {
      accrual.round(subjects.length)
      for (const node of silences.keys()) if (!subjects.includes(node)) silences.delete(node)
    },
    backoffUntil: subject => backoffs.get(subject)?.until ?? 0,
    endBackoffIfHeard(now, subject) {
      if (backoffs.size > 0 && now - (traffic.directAt(subject) ?? 0) < FRESH_INTERVALS * profile.probeInterval)
        backoffs.delete(subject)
    },
    pruneBackoffs(subjects) {
      for (const node of backoffs.keys()) if (!subjects.includes(node)) backoffs.delete(node)
    },
    clear: () => silences.clear(),
  }
}
