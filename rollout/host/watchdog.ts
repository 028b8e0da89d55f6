// Decides when a program that runs but fails its checks is restarted. It needs no permit, since the program does not
// serve. Times are milliseconds on a monotonic clock.
import { backoffMs, type Health } from '../../protocol/index.ts'

const MIN_DEFAULT_MS = 1_000
const MAX_BACKOFF_MS = 3_600_000

/** Half the failover time, so that a restart is tried before the replica moves. */
export const defaultRestartAfter = (failover: number | null | undefined): number | undefined =>
  failover == null ? undefined : Math.max(MIN_DEFAULT_MS, failover / 2)

export interface WatchedProgram {
  /** Undefined unless the program runs. One that exits is the supervisor's to restart. */
  readonly run: { readonly pid: number; readonly startedAt: number } | undefined
  readonly health: Health
  /** Undefined if the program is never restarted, or not now. */
  readonly restartAfterMs: number | undefined
  /** How long the program may take to pass its checks for the first time. */
  readonly startWithinMs: number
}

export class Watchdog {
  /** The restarts since the program last stayed healthy. */
  #restarts = 0
  #passedAs: number | undefined
  #latest: { readonly pid: number | undefined; readonly health: Health; readonly since: number } | undefined

  /** Call on every change. Returns when to restart the program if nothing changes until then. */
  step(now: number, { run, health, restartAfterMs, startWithinMs }: WatchedProgram): number | undefined {
    if (health === 'passing') this.#passedAs = run?.pid
    if (restartAfterMs === undefined) {
      this.#latest = undefined
      return undefined
    }
    const before = this.#latest
    if (before?.health === 'passing' && now - before.since >= restartAfterMs) this.#restarts = 0
    const since = before?.health === health && before.pid === run?.pid ? before.since : now
    this.#latest = { pid: run?.pid, health, since }
    if (run === undefined || health !== 'failing') return undefined
    const backoff = { first: restartAfterMs, last: Math.max(restartAfterMs, MAX_BACKOFF_MS) }
    const dueAt = since + backoffMs(backoff, this.#restarts)
    if (this.#passedAs === run.pid) return dueAt
    // A slow start, such as a database's recovery, begins again with each restart. So its time grows without a limit.
    return Math.max(dueAt, run.startedAt + startWithinMs * 2 ** Math.max(0, this.#restarts - 1))
  }

  /** Call before each restart, so that one that fails is not repeated at once. */
  restarting(): void {
    this.#restarts += 1
    this.#latest = undefined
  }
}
