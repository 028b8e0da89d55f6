import type { Context } from './context.ts'

/** A progress line that is redrawn in place on standard error. Silent if that is not a terminal. */
export interface ProgressLine {
  draw(text: string): void
  clear(): void
}

export function progressLine({ json, terminal: { stderr } }: Context): ProgressLine {
  const shown = stderr.isTTY === true && !json
  return {
    draw: text => void (shown && stderr.write(`\r\x1b[K${text.slice(0, (stderr.columns || 80) - 1)}`)),
    clear: () => void (shown && stderr.write('\r\x1b[K')),
  }
}

const BAR_COLUMNS = 24

/** `share` is 0 to 1. */
export function bar(share: number, width = BAR_COLUMNS): string {
  const full = Math.round(Math.max(0, Math.min(1, share)) * width)
  return '█'.repeat(full) + '░'.repeat(width - full)
}
