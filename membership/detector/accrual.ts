import { RINGS } from '../overlay/rings.ts'

/** The share of signs of life that is taken to go missing beyond what was seen to: loss begins before it is measured. */
const ASSUMED_LOSS = 0.1
/** More is never reckoned with, so that nobody who is late on purpose makes his observers wait for long. */
const WORST_LOSS = 0.5
/** The weight of one round in the estimate, as of one round trip in TCP's (RFC 6298, alpha). */
const GAIN = 1 / 8
/** Connections that one knock begins (docs/decisions/0010). */
const KNOCK_TRIES = 4

/** What has stayed away of one subject since it was last heard. */
export interface Silence {
  /** For how long, in probe intervals: a sign of life was due in each. */
  readonly intervals: number
  readonly probes: number
  /** Knocks that its host, which used to answer, did not. */
  readonly knocks: number
}

/**
 * Whether a silence is more than loss explains: an accrual failure detector (Hayashibara et al., SRDS 2004) whose threshold grows
 * with the fleet. Every member has to verify every suspicion and its refutation, so what is held down is how often all observers
 * together are wrong: about once in a probe interval, however many they are (docs/decisions/0057).
 */
export interface Accrual {
  /** A subject that was not heard in time has turned out to be alive. */
  falseAlarm(): void
  /** A round is over in which so many subjects were observed. */
  round(subjects: number): void
  isTelling(silence: Silence, members: number): boolean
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
    isTelling({ intervals, probes, knocks }, members) {
      const oneWay = Math.min(WORST_LOSS, ASSUMED_LOSS + seenLoss)
      const roundTrip = 1 - (1 - oneWay) ** 2
      const chance = oneWay ** intervals * roundTrip ** (probes + KNOCK_TRIES * knocks)
      return chance * RINGS * members <= 1
    },
  }
}
