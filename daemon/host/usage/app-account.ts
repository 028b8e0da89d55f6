import { millis, USAGE_HISTORY, type UsagePoint } from '../../../protocol/index.ts'

/** Processor time comes in ticks of 10 ms, so a rate over a shorter time than this is mostly noise. */
export const SHORTEST_RATE_MS = 1_000
/** The current rate is taken over at least this time, if the app has been measured for so long. */
const RATE_MS = 5_000

interface Mark {
  /** On a monotonic clock. */
  readonly atMs: number
  readonly cpuSeconds: number
}

const rateBetween = (from: Mark, to: Mark): number =>
  to.atMs > from.atMs ? Math.round((1e6 * (to.cpuSeconds - from.cpuSeconds)) / (to.atMs - from.atMs)) / 1000 : 0

/** One app's totals over all its runs, and its last hour. */
export class AppAccount {
  cpuSeconds = 0
  memoryBytes = 0
  history: readonly UsagePoint[] = []
  /** The recent readings, oldest first. */
  private marks: Mark[] = []
  private lastPoint: { readonly mark: Mark; readonly restarts: number } | undefined

  /** Adds a reading. `cpuSeconds` were used since the one before. */
  add(atMs: number, cpuSeconds: number, memoryBytes: number): void {
    this.cpuSeconds += cpuSeconds
    this.memoryBytes = memoryBytes
    const mark = { atMs, cpuSeconds: this.cpuSeconds }
    const oldEnough = this.marks.findLastIndex(each => atMs - each.atMs >= RATE_MS)
    this.marks = [...this.marks.slice(Math.max(0, oldEnough)), mark]
    this.lastPoint ??= { mark, restarts: 0 }
  }

  /** The time that `cpuCores` is the average of. */
  get rateMs(): number {
    return this.marks.at(-1)!.atMs - this.marks[0]!.atMs
  }

  get cpuCores(): number {
    return rateBetween(this.marks[0]!, this.marks.at(-1)!)
  }

  /** Makes the last reading a point of the history. `restarts` is the total so far. */
  record(wallMs: number, restarts: number, dataBytes: number | null): void {
    const { stepMs, points } = USAGE_HISTORY
    const [mark, before] = [this.marks.at(-1)!, this.lastPoint!]
    const at = millis(Math.round(wallMs / stepMs) * stepMs)
    if (mark.atMs - before.mark.atMs < SHORTEST_RATE_MS) return
    const point = {
      at,
      cpuCores: rateBetween(before.mark, mark),
      memoryBytes: this.memoryBytes,
      dataBytes,
      restarts: restarts - before.restarts,
    }
    // The clock may have been set back, or the host may have slept.
    this.history = [...this.history.filter(each => each.at < at && each.at > at - points * stepMs), point]
    this.lastPoint = { mark, restarts }
  }
}
