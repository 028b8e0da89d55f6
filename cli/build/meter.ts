import type { Context } from '../context.ts'
import { bar, progressLine } from '../progress.ts'
import { size } from '../text.ts'

const REDRAW_MS = 100
/** Without a terminal, a long step writes a line this often, so that a CI job does not look stuck. */
const LOG_MS = 10_000

export interface Meter {
  /** In bytes. `total` is null while it is unknown. */
  update(done: number, total: number | null): void
  clear(): void
}

/** Shows the progress of one step, such as "uploading", on standard error. */
export function createMeter(context: Context, step: string): Meter {
  const line = progressLine(context)
  const { stderr } = context.terminal
  let shownAt = performance.now()
  return {
    update(done, total) {
      if (context.json || performance.now() - shownAt < (stderr.isTTY ? REDRAW_MS : LOG_MS)) return
      shownAt = performance.now()
      const amount = total === null ? size(done) : `${size(done)} of ${size(total)}`
      if (!stderr.isTTY) stderr.write(`${step}: ${amount}\n`)
      else line.draw(total === null ? `${step}: ${amount}` : `${step} ${bar(done / Math.max(1, total))} ${amount}`)
    },
    clear: line.clear,
  }
}
