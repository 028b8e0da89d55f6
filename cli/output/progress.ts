import { size } from './text.ts'

/** Without a terminal, a long step writes a line this often, so that a CI job does not look stuck. */
const LOG_MS = 10_000
const ELAPSED_MS = 1_000

/** The parts of a command's context that are needed to show progress. */
interface Output {
  readonly json: boolean
  readonly terminal: { readonly stderr: NodeJS.WriteStream }
}

/** A progress line on standard error. It is redrawn in place on a terminal, and otherwise printed periodically. */
export interface ProgressLine {
  draw(text: string): void
  clear(): void
}

export function progressLine({ json, terminal: { stderr } }: Output): ProgressLine {
  let isDrawn = false
  let loggedAt = performance.now()
  return {
    draw(text) {
      if (json) return
      if (stderr.isTTY === true) {
        isDrawn = true
        stderr.write(`\r\x1b[K${text.slice(0, (stderr.columns || 80) - 1)}`)
      } else if (performance.now() - loggedAt >= LOG_MS) {
        loggedAt = performance.now()
        stderr.write(`${text.replace(/[█░]+ /, '')}\n`)
      }
    },
    clear: () => void (isDrawn && stderr.write('\r\x1b[K')),
  }
}

/** Shows the elapsed time of an activity that reports no progress. Returns a function that stops the display. */
export function showElapsed(output: Output, activity: string): () => void {
  const line = progressLine(output)
  const began = performance.now()
  const draw = (): void => line.draw(`${activity}: ${Math.round((performance.now() - began) / 1000)} s`)
  const timer = setInterval(draw, ELAPSED_MS)
  return () => {
    clearInterval(timer)
    line.clear()
  }
}

const BAR_COLUMNS = 24

/** Renders a progress bar. `share` is the completed fraction, from 0 to 1. */
export function bar(share: number): string {
  const full = Math.round(Math.max(0, Math.min(1, share)) * BAR_COLUMNS)
  return '█'.repeat(full) + '░'.repeat(BAR_COLUMNS - full)
}

const REDRAW_MS = 100

export interface Meter {
  /** Reports progress in bytes. `total` is null while it is unknown. */
  update(done: number, total: number | null): void
  clear(): void
}

/** Shows the progress of one step, such as "uploading", on standard error. */
export function createMeter(context: Output, step: string): Meter {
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
