import type { Logger } from 'pino'
import { type AppUsage, millis } from '../../../protocol/index.ts'
import { withDeadline } from '../../base/time-limit.ts'
import { isBelow } from '../drivers/index.ts'
import { type DirectorySize, directorySize } from './directory-size.ts'

/** A directory is measured again after `factor` times the time that it took, but no sooner than `minMs`. */
export interface Pace {
  readonly minMs: number
  readonly factor: number
}

export const PACES = {
  unwatched: { minMs: 10 * 60_000, factor: 4_000 },
  /** While somebody asks for the figures. */
  watched: { minMs: 5_000, factor: 100 },
} as const satisfies Record<string, Pace>

const LONGEST_WAIT_MS = 24 * 3_600_000
const TIMEOUT_MS = 5 * 60_000

interface Measurement extends DirectorySize {
  readonly wallMs: number
  /** On a monotonic clock. */
  readonly endedMs: number
  readonly tookMs: number
}

/**
 * How long to wait before measuring again what took `tookMs`. Directories of a similar size share one budget, and one
 * huge directory does not hold up the small ones.
 */
export function waitMs(tookMs: number, all: readonly number[], { minMs, factor }: Pace): number {
  const sharedMs = all.reduce((sum, each) => sum + Math.min(each, tookMs), 0)
  return Math.min(LONGEST_WAIT_MS, Math.max(minMs, factor * sharedMs))
}

/** The sizes of the apps' data. Measuring walks every file, so it is done seldom, and for one directory at a time. */
export class DataSizes {
  private readonly measured = new Map<string, Measurement>()
  private paths: readonly string[] = []
  private running: Promise<void> | undefined

  constructor(
    private readonly log: Logger,
    private readonly stopping: AbortSignal,
  ) {}

  /** `paths` are the data directories and volumes of all apps. Measures those that are due. Never rejects. */
  update(paths: readonly string[], pace: Pace): Promise<void> {
    this.paths = [...new Set(paths)]
    for (const path of this.measured.keys()) if (!paths.includes(path)) this.measured.delete(path)
    this.running ??= this.measureDue(pace).finally(() => {
      this.running = undefined
    })
    return this.running
  }

  /** The total of one app's paths. */
  of(paths: readonly string[]): AppUsage['data'] {
    const outermost = [...new Set(paths)].filter(path => !paths.some(other => other !== path && isBelow(path, other)))
    const sizes = outermost.flatMap(path => this.measured.get(path) ?? [])
    if (sizes.length < outermost.length) return null
    return {
      bytes: sizes.reduce((sum, { bytes }) => sum + bytes, 0),
      measuredAt: millis(Math.min(...sizes.map(({ wallMs }) => wallMs))),
      ...(sizes.some(({ isPartial }) => isPartial) && { isPartial: true }),
    }
  }

  realPaths(): string[] {
    return [...this.measured.values()].flatMap(({ realPath }) => realPath ?? [])
  }

  async idle(): Promise<void> {
    await this.running
  }

  private async measureDue(pace: Pace): Promise<void> {
    const costs = [...this.measured.values()].map(({ tookMs }) => tookMs)
    const costOf = (path: string): number => this.measured.get(path)?.tookMs ?? 0
    const isDue = (path: string): boolean => {
      const last = this.measured.get(path)
      return last === undefined || performance.now() - last.endedMs >= waitMs(last.tookMs, costs, pace)
    }
    for (const path of this.paths.filter(isDue).sort((a, b) => costOf(a) - costOf(b)))
      if (!this.stopping.aborted) await this.measure(path)
  }

  private async measure(path: string): Promise<void> {
    const root = this.paths.reduce((outer, other) => (isBelow(outer, other) ? other : outer), path)
    const beganMs = performance.now()
    const size = await withDeadline(this.stopping, TIMEOUT_MS, limit => directorySize(path, root, limit)).catch(err => {
      const last = this.measured.get(path)
      if (!this.stopping.aborted && last?.isPartial !== true)
        this.log.warn({ err, path }, "cannot measure the size of an app's data")
      return { bytes: 0, ...last, isPartial: true }
    })
    const endedMs = performance.now()
    this.measured.set(path, { ...size, wallMs: Date.now(), endedMs, tookMs: endedMs - beganMs })
  }
}
