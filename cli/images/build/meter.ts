import type { Context } from '../../context.ts'
import { bar, progressLine } from '../../output/progress.ts'
import { size } from '../../output/text.ts'

const REDRAW_MS = 100

export interface Meter {
  /** In bytes. `total` is null while it is unknown. */
  update(done: number, total: number | null): void
  clear(): void
}

/** Shows the progress of one step, such as "uploading", on standard error. */
export function createMeter(context: Context, step: string): Meter {
  const line = progressLine(context)
  let shownAt = performance.now()
  return {
    update(done, total) {
      if (performance.now() - shownAt < REDRAW_MS) return
      shownAt = performance.now()
      const amount = total === null ? size(done) : `${size(done)} of ${size(total)}`
      line.draw(total === null ? `${step}: ${amount}` : `${step} ${bar(done / Math.max(1, total))} ${amount}`)
    },
    clear: line.clear,
  }
}
