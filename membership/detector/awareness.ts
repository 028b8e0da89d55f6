/** The worst health score. At this score probes take nine times as long (Lifeguard §IV-A, S = 8). */
const MAX_SCORE = 8
/** The event loop delay that worsens the health score by one point, since a blocked loop does not read its sockets. */
const LOOP_DELAY_PER_POINT_MS = 250

/**
 * Lifeguard's local health multiplier (arXiv 1707.00788, §IV-A): 0 is healthy, and an unhealthy observer waits longer
 * before it suspects others. As in the paper: -1 for an acked probe, +1 for a probe with a missed nack, +1 for having
 * to refute. Two differences: event loop delay adds points, since it is the usual reason for a slow single-threaded
 * process; and a failed probe adds none if there was no relay to ask, since a dead peer looks the same.
 */
export interface Awareness {
  readonly score: number
  probeAnswered(): void
  /** The subject and at least one relay did not answer, so the fault may be local. */
  missedNack(): void
  /** This node had to refute a suspicion. */
  refuted(): void
  /** The event loop was blocked for `held` ms. */
  loopDelay(held: number): void
}

export function createAwareness(): Awareness {
  const move = (by: number): void => {
    awareness.score = Math.min(MAX_SCORE, Math.max(0, awareness.score + by))
  }
  const awareness = {
    score: 0,
    probeAnswered: () => move(-1),
    missedNack: () => move(1),
    refuted: () => move(1),
    loopDelay: (held: number) => move(Math.floor(held / LOOP_DELAY_PER_POINT_MS)),
  }
  return awareness
}
