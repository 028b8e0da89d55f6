import { access, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from 'pino'
import type { Random } from '../../../protocol/index.ts'
import { createProgram } from './program.ts'

/** How long a program that nobody looks after any more may take to end. Milliseconds. */
const GRACE = 10_000

/**
 * Ends programs of layers that this fleetd does not run programs for: removed from the configuration, renamed, or given another driver. Otherwise they would go
 * on unwatched, and beside those that take their place. `root`: where the layers' directories are; `kept`: layers of the driver `process`.
 */
export async function endForgotten(
  root: string,
  kept: ReadonlySet<string>,
  init: { readonly random: Random; readonly log: Logger },
): Promise<void> {
  for (const name of await readdir(root).catch(() => [])) {
    const directory = join(root, name)
    const ran = await access(join(directory, 'program.json')).then(
      () => true,
      () => false,
    )
    if (kept.has(name) || !ran) continue
    const log = init.log.child({ layer: name })
    log.warn(`layer ${name} is configured no more as one whose program fleetd runs: what is left of that is ended`)
    const program = createProgram({ ...init, directory, log, now: () => performance.now(), onChange: () => undefined })
    await program.endLeftover(GRACE)
    await program.release()
    await rm(join(directory, 'program.json'), { force: true })
  }
}
