import type { Millis, NodeId } from '../../protocol/index.ts'
import type { DetectorInit } from './types.ts'

/**
 * How many probe intervals pass between round-trip time measurements of a monitored peer whose heartbeats arrive on
 * time.
 */
const RTT_INTERVALS = 10
/**
 * The longest gap between measurements, in probe intervals. The gap triples whenever the coordinates predict the
 * measured time correctly.
 */
const STABLE_RTT_INTERVALS = 60
/**
 * The number of probe intervals between measurements until this node has WARMUP_SAMPLES samples. It is small so that
 * the coordinate converges sooner.
 */
const WARMUP_RTT_INTERVALS = 2
const WARMUP_SAMPLES = 20
/**
 * The allowed error of a predicted round-trip time: `share` of the measured time or `ms`, whichever is larger. `ms`
 * covers the delay that a busy host adds.
 */
const TOLERANCE = { share: 0.1, ms: 5 }

/** Decides when to probe a monitored member only to measure its round-trip time. */
export interface RoundTrips {
  /** Schedules the measurements of this round. */
  beginRound(now: Millis, subjects: readonly NodeId[]): void
  /**
   * Calls `probe` for each monitored member that is due a round-trip measurement. `probe` returns false if the member
   * cannot be measured now.
   */
  wake(now: Millis, probe: (subject: NodeId) => boolean): void
  nextAt(): number
  measured(subject: NodeId, rttMs: number, predictedMs: number): void
  /** Goes back to measuring round-trip times frequently. */
  reset(): void
}

export function createRoundTrips({ profile, awareness, random, traffic }: DetectorInit): RoundTrips {
  const schedules = new Map<NodeId, { round: number; intervals: number; wasMissed?: boolean }>()
  let round = 0
  let due: readonly NodeId[] = []
  let dueAt = Number.POSITIVE_INFINITY

  const isDue = (subject: NodeId): boolean => {
    const last = schedules.get(subject)
    if (last === undefined) return true
    if (traffic.measurements() < WARMUP_SAMPLES) return round - last.round >= WARMUP_RTT_INTERVALS
    // Measure more often while this node rates itself unhealthy (Lifeguard's local health score). Each measurement is a
    // probe, and only answered probes restore the score.
    return round - last.round >= (awareness.score > 0 ? RTT_INTERVALS : last.intervals)
  }

  return {
    beginRound(now, subjects) {
      round += 1
      if (schedules.size > 4 * (subjects.length + 1)) schedules.clear()
      due = subjects.filter(isDue)
      // Measure in the middle of the round, because at the start of a round every member is busy with heartbeats.
      dueAt = due.length === 0 ? Number.POSITIVE_INFINITY : now + profile.probeInterval * (0.25 + random.float() / 2)
    },
    wake(now, probe) {
      if (now < dueAt) return
      dueAt = Number.POSITIVE_INFINITY
      for (const subject of due)
        if (probe(subject)) schedules.set(subject, { intervals: RTT_INTERVALS, ...schedules.get(subject), round })
    },
    nextAt: () => dueAt,
    measured(subject, rttMs, predictedMs) {
      const schedule = schedules.get(subject)
      if (schedule === undefined || traffic.measurements() < WARMUP_SAMPLES) return
      const isPredicted = Math.abs(rttMs - predictedMs) <= Math.max(TOLERANCE.ms, TOLERANCE.share * rttMs)
      if (isPredicted) schedule.intervals = Math.min(STABLE_RTT_INTERVALS, 3 * schedule.intervals)
      // Measure more often only after two wrong predictions in a row: one late ack may just mean that a host was busy.
      else if (schedule.wasMissed === true) schedule.intervals = RTT_INTERVALS
      schedule.wasMissed = !isPredicted
    },
    reset() {
      for (const schedule of schedules.values()) schedule.intervals = RTT_INTERVALS
    },
  }
}
