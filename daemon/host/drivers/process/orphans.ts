import { access, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from 'pino'
import type { Random } from '../../../../protocol/index.ts'
import { PLAIN_FILES, type SparedFiles } from '../../../base/state/index.ts'
import { createProgram } from './program.ts'

/** The time between the stop signal and SIGKILL for an orphaned program. */
const GRACE_MS = 10_000

/**
 * Stops the programs of layers that were removed, renamed or given another driver. They would otherwise run
 * unsupervised beside their replacements. `root` holds the layer directories; `kept` names the layers that fleetd still
 * supervises.
 */
export async function stopOrphanedPrograms(
  root: string,
  kept: ReadonlySet<string>,
  init: { readonly random: Random; readonly log: Logger; readonly files?: SparedFiles },
): Promise<void> {
  for (const name of await readdir(root).catch(() => [])) {
    const directory = join(root, name)
    const ran = await access(join(directory, 'program.json')).then(
      () => true,
      () => false,
    )
    if (kept.has(name) || !ran) continue
    const log = init.log.child({ layer: name })
    log.warn(`layer ${name} is no longer configured as a supervised program; stopping its remaining processes`)
    const program = createProgram({ ...init, directory, log, now: () => performance.now(), onChange: () => undefined })
    await program.endLeftover(GRACE_MS)
    await program.release()
    await (init.files ?? PLAIN_FILES).remove(join(directory, 'program.json'))
  }
}
