/** The worst health score. At this score probes take nine times as long (Lifeguard §IV-A, S = 8). */
const MAX_SCORE = 8
/** The event loop delay that worsens the health score by one point, since a blocked loop does not read its sockets. */
const LOOP_DELAY_PER_POINT_MS = 250

/**
 * Lifeguard's local health multiplier (arXiv 1707.00788, §IV-A). A score of 0 is healthy, and an observer with a higher
 * score waits longer before it suspects others. As in the paper, the score changes by -1 for an acked probe, +1 for a
 * missed nack and +1 for having to refute. There are three differences from the paper:
 * - event loop delay raises the score, since it is the usual reason for a slow single-threaded process;
 * - a failed probe does not raise the score if there was no relay to ask, since the peer may simply be dead;
 * - a round with no peer to probe lowers the score, which could otherwise only rise on a lone node.
 */
export interface Awareness {
  readonly score: number
  probeAnswered(): void
  /** A probe round began with no peer to probe. */
  idleRound(): void
  /**
   * Records that neither the probed peer nor one of the members asked to probe it indirectly has answered, which
   * suggests a local fault.
   */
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
    idleRound: () => move(-1),
    missedNack: () => move(1),
    refuted: () => move(1),
    loopDelay: (held: number) => move(Math.floor(held / LOOP_DELAY_PER_POINT_MS)),
  }
  return awareness
}
