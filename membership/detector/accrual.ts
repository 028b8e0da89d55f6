import { RINGS } from '../state/placement.ts'

/** A safety margin that is added to the measured heartbeat loss rate, because the measurement lags behind. */
const ASSUMED_LOSS = 0.1
/**
 * The cap on the estimated heartbeat loss rate. Without it, a member could slow down its neighbours' failure detection
 * by sending late heartbeats on purpose.
 */
const WORST_LOSS = 0.5
/** Weight of one round in the loss estimate, like alpha in TCP's RTT estimate (RFC 6298). */
const GAIN = 1 / 8
/** The number of connection attempts in one TCP probe. */
const TCP_PROBE_ATTEMPTS = 4

/** The heartbeats and probes that a monitored member has missed since it was last heard from. */
export interface Silence {
  /** The length of the silence in probe intervals. One heartbeat is due per interval. */
  readonly intervals: number
  readonly probes: number
  /** The number of consecutive failed TCP probes, if the host used to answer them. */
  readonly tcpProbes: number
}

/**
 * An accrual failure detector (Hayashibara et al., SRDS 2004): decides whether a member has been silent for longer than
 * packet loss can explain. Every member must verify every suspicion and refutation, so the threshold grows with the
 * fleet's size. The target is about one false suspicion per probe interval in the whole fleet.
 */
export interface Accrual {
  /** Records that a monitored member with an overdue heartbeat turned out to be alive. */
  falseAlarm(): void
  /** Updates the packet loss estimate after a probe round. `subjects` is the number of members that were monitored. */
  round(subjects: number): void
  isSignificant(silence: Silence, members: number): boolean
}

export function createAccrual(): Accrual {
  let seenLoss = 0
  let alarms = 0
  return {
    falseAlarm() {
      alarms += 1
    },
    round(subjects) {
      seenLoss += GAIN * (Math.min(1, alarms / Math.max(1, subjects)) - seenLoss)
      alarms = 0
    },
    isSignificant({ intervals, probes, tcpProbes }, members) {
      const oneWay = Math.min(WORST_LOSS, ASSUMED_LOSS + seenLoss)
      const roundTrip = 1 - (1 - oneWay) ** 2
      const chance = oneWay ** intervals * roundTrip ** (probes + TCP_PROBE_ATTEMPTS * tcpProbes)
      return chance * RINGS * members <= 1
    },
  }
}
