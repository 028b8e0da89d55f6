import type { Context } from '../context.ts'

/** Writes to standard error with or without a terminal, so that warnings reach the log of a CI job. */
export function printWarnings({ terminal }: Context, warnings: readonly string[]): void {
  for (const warning of warnings) terminal.stderr.write(`warning: ${warning}\n`)
}
