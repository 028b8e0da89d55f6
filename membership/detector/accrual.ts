import { RINGS } from '../state/placement.ts'

/** The heartbeat loss rate that is added to the measured rate, because the measurement lags behind actual loss. */
const ASSUMED_LOSS = 0.1
/** Cap on the loss estimate, so that a subject cannot slow down its observers by being late on purpose. */
const WORST_LOSS = 0.5
/** Weight of one round in the loss estimate, like alpha in TCP's RTT estimate (RFC 6298). */
const GAIN = 1 / 8
/** Connection attempts in one TCP probe. */
const TCP_PROBE_ATTEMPTS = 4

/** The heartbeats and probes that a monitored member has missed since it was last heard from. */
export interface Silence {
  /** Duration in probe intervals. One heartbeat was due in each. */
  readonly intervals: number
  readonly probes: number
  /** Consecutive failed TCP probes of a host that used to answer them. */
  readonly tcpProbes: number
}

/**
 * Decides whether a silence is longer than packet loss explains: an accrual failure detector (Hayashibara et al., SRDS
 * 2004) whose threshold grows with the fleet. Every member verifies every suspicion and refutation, so the target is
 * fleet-wide: about one false suspicion per probe interval at any fleet size.
 */
export interface Accrual {
  /** Records that a subject with an overdue heartbeat turned out to be alive. */
  falseAlarm(): void
  /** Ends a probe round in which this many subjects were observed. */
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
