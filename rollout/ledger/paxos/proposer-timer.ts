import { backoffMs, type Millis, millis, type Random } from '../../../protocol/index.ts'

/** How long a phase waits for a majority: several slow round trips, each with a slow disk write. */
const PHASE_TIMEOUT_MS = 2_000
/** How long a phase that asks only a majority waits before it asks the other voters too. */
const THRIFTY_TIMEOUT_MS = 500
/**
 * Exponential backoff with jitter, to separate duelling proposers. The first delay is based on the voters' measured
 * response time, because the competing proposer needs that long to finish its round.
 */
const BACKOFF_MS = { first: 10, last: 1_000 }
const MAX_ROUNDS = 24

/** Tracks a proposer's phase timeouts, retry backoff and limit on rounds. */
export class ProposerTimer {
  #deadline: Millis | null = null
  #rounds = 0
  #roundStartedAt = 0
  #backoffBaseMs = BACKOFF_MS.first

  get deadline(): Millis | null {
    return this.#deadline
  }

  /** Starts a round. Returns false if MAX_ROUNDS rounds have already been tried. */
  startRound(now: Millis): boolean {
    if (this.#rounds >= MAX_ROUNDS) return false
    this.#rounds += 1
    this.#roundStartedAt = now
    return true
  }

  startPhase(now: Millis, asksAll: boolean): void {
    this.#deadline = millis(now + (asksAll ? PHASE_TIMEOUT_MS : THRIFTY_TIMEOUT_MS))
  }

  /** Records how long a majority took to answer, as the base of the backoff. */
  recordLatency(now: Millis): void {
    this.#backoffBaseMs = Math.min(BACKOFF_MS.last / 2, Math.max(BACKOFF_MS.first, now - this.#roundStartedAt))
  }

  backOff(now: Millis, random: Random): void {
    const jitterMs = backoffMs({ first: this.#backoffBaseMs, last: BACKOFF_MS.last }, this.#rounds)
    this.#deadline = millis(now + (this.#backoffBaseMs + random.int(jitterMs)))
  }

  stop(): void {
    this.#deadline = null
  }
}
